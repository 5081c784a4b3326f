package leaseless

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"reflect"
	"strconv"
	"time"

	"github.com/fairlead/fairlead/pkg/election/liveness"
	"github.com/fairlead/fairlead/pkg/model"
)

const (
	// heartbeatVersion is the version of the format. Hosts ignore messages of other versions.
	heartbeatVersion = 1
	// maxHostName is the longest host name (RFC 1035, section 2.3.4).
	maxHostName = 253
	// maxHeartbeatSize is the largest message.
	maxHeartbeatSize = liveness.MaxDatagramSize
	// maxUnpackedSize limits the size of a message that was compressed. 2,000 VIPs need 400 KB.
	maxUnpackedSize = 4 << 20
)

// costs has the cost of each VIP of a host. The holder with the lower cost wins: see state.holderCost.
type costs map[string]int

// equal is fast for the same map, which the messages of a steady state share.
func (c costs) equal(other costs) bool {
	return reflect.ValueOf(c).Pointer() == reflect.ValueOf(other).Pointer() || maps.Equal(c, other)
}

// heartbeat is the message that a host sends to its peers, by default ten times a second.
type heartbeat struct {
	// Seq counts the messages of the sender's process. It must be the first field: see codec.
	Seq     uint64 `json:"seq"`
	Version int    `json:"version"`
	// Host is the name of the sender.
	Host string `json:"host"`
	// Epoch is a random number of the sender's process.
	Epoch uint64 `json:"epoch"`
	// File identifies the content of the sender's file.
	File string `json:"file,omitempty"`
	// Addresses are the sender's addresses in the file.
	Addresses []netip.Addr `json:"addresses"`
	// MACs are the MAC addresses from which the sender answers for VIPs.
	MACs []string `json:"macs,omitempty"`
	// Links are the interfaces with these addresses, so that peers can probe by unicast. Released hosts send none.
	Links []model.Interface `json:"links,omitempty"`
	// Stopping says that the sender takes no VIPs, because its process ends.
	Stopping bool `json:"stopping,omitempty"`
	// FailedVIPs are the VIPs that the sender cannot hold. BackendsUnreachable are the VIPs for which the sender
	// is degraded or faulty.
	FailedVIPs          []string `json:"unfit,omitempty"`
	BackendsUnreachable []string `json:"unreached,omitempty"`
	// Holds are the VIPs that the sender holds. Leaving are the VIPs that the sender hands over.
	Holds   costs               `json:"holds,omitempty"`
	Leaving map[string]handOver `json:"leaving,omitempty"`
	// Hears are the hosts that the sender heard recently, with their VIPs.
	Hears map[string]costs `json:"hears,omitempty"`
	// Reports has the priority of the sender and the results of its checks, by VIP.
	Reports map[string]Report `json:"reports,omitempty"`
	// Promoted has the VIPs whose notify commands on the sender were told MASTER, and have not run for another state since.
	Promoted map[string]bool `json:"promoted,omitempty"`
	// Pace is the sender's failover timeout in nanoseconds, if that is shorter than the default.
	Pace time.Duration `json:"pace,omitempty"`
}

// handOver names the successor of a holder.
type handOver struct {
	To  string `json:"to"`
	Why string `json:"why"`
}

// repeats reports whether only the number of a message differs from that of another message.
func (b heartbeat) repeats(last heartbeat) bool {
	if !b.Holds.equal(last.Holds) || !maps.EqualFunc(b.Hears, last.Hears, costs.equal) {
		return false
	}
	b.Seq, b.Holds, b.Hears = last.Seq, last.Holds, last.Hears // DeepEqual is slow for other maps
	return reflect.DeepEqual(b, last)
}

// seqFirst begins the text of a message. Older hosts have the number in another place.
const seqFirst = `{"seq":`

// splitText returns the number of a message and the text behind the number, or no text if the
// message does not begin with its number.
func splitText(text []byte) (seq uint64, rest []byte) {
	text, first := bytes.CutPrefix(text, []byte(seqFirst))
	number, rest, _ := bytes.Cut(text, []byte(","))
	seq, err := strconv.ParseUint(string(number), 10, 64)
	if !first || err != nil {
		return 0, nil
	}
	return seq, rest
}

// codec writes or reads the messages of one host. In a steady state the messages differ only in their numbers, so a
// codec keeps the last message with its text. JSON of 2,000 VIPs takes a millisecond each time.
type codec struct {
	last heartbeat
	rest []byte // see splitText
}

// encode returns the text of a message. Only a text that fits into no datagram is compressed,
// because older hosts cannot read that.
func (c *codec) encode(b heartbeat) ([]byte, error) {
	if c.rest == nil || !b.repeats(c.last) {
		text, err := json.Marshal(b)
		if err != nil {
			return nil, err
		}
		_, c.rest = splitText(text)
	}
	c.last = b
	text := append(fmt.Appendf(nil, "%s%d,", seqFirst, b.Seq), c.rest...)
	if len(text) <= maxHeartbeatSize {
		return text, nil
	}
	var out bytes.Buffer
	packer, err := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	if err == nil {
		_, err = packer.Write(text)
	}
	if err == nil {
		err = packer.Close()
	}
	return out.Bytes(), err
}

// gzipMagic begins every compressed text (RFC 1952).
var gzipMagic = []byte{0x1f, 0x8b}

// decode reads a datagram. Equal messages share their maps, which the caller must not change.
func (c *codec) decode(data []byte) (heartbeat, error) {
	if bytes.HasPrefix(data, gzipMagic) {
		unpacker, err := gzip.NewReader(bytes.NewReader(data))
		if err == nil {
			data, err = io.ReadAll(io.LimitReader(unpacker, maxUnpackedSize))
		}
		if err != nil {
			return heartbeat{}, fmt.Errorf("unpack a message: %w", err)
		}
	}
	if seq, rest := splitText(data); len(rest) > 0 && bytes.Equal(rest, c.rest) {
		c.last.Seq = seq
	} else {
		b, err := parseHeartbeat(data)
		if err != nil {
			return heartbeat{}, err
		}
		c.last = b
		c.rest = bytes.Clone(rest)
	}
	return c.last, nil
}

// parseHeartbeat reads the text of a message.
func parseHeartbeat(data []byte) (heartbeat, error) {
	var b heartbeat
	if err := json.Unmarshal(data, &b); err != nil {
		return heartbeat{}, fmt.Errorf("read a message: %w", err)
	}
	if b.Version != heartbeatVersion {
		return heartbeat{}, fmt.Errorf("the received heartbeat has protocol version %d, but this host only supports version %d", b.Version,
			heartbeatVersion)
	}
	if b.Host == "" || len(b.Host) > maxHostName {
		return heartbeat{}, fmt.Errorf("the host name in the received heartbeat is %d bytes long, but must be 1 to %d bytes",
			len(b.Host), maxHostName)
	}
	return b, nil
}
