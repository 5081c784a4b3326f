package nodeping

import (
	"testing"

	"golang.org/x/net/icmp"
	"golang.org/x/sys/unix"
)

func TestOnlyRepliesWithTheSocketsOwnDataCount(t *testing.T) {
	s := &Socket{echo: icmp.Echo{Data: []byte("ours")}}
	header := string(make([]byte, echoHeader)) // of an echo reply
	for packet, want := range map[string]bool{header + "ours": true, header + header: false, "ours": false} {
		if _, got := s.parse([]byte(packet), &unix.SockaddrInet4{}); got != want {
			t.Errorf("%q counts: %v, want %v", packet, got, want)
		}
	}
}
