package nodeping

import (
	"syscall"
	"testing"

	"golang.org/x/net/icmp"
)

func TestOnlyRepliesWithTheSocketsOwnDataCount(t *testing.T) {
	s := &Socket{echo: icmp.Echo{Data: []byte("ours")}}
	header := string(make([]byte, echoHeader)) // all zeros is the header of an echo reply
	for packet, want := range map[string]bool{header + "ours": true, header + header: false, "ours": false} {
		if _, got := s.parseReply([]byte(packet), &syscall.SockaddrInet4{}); got != want {
			t.Errorf("%q counts: %v, want %v", packet, got, want)
		}
	}
}
