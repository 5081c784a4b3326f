package tunnelprobe

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/model/printable"
)

// requestsPerSecond limits the work of a partner. A holder gets 1,000 from 1,000 nodes with both families.
const requestsPerSecond = 2000

// note is a message between two speakers. Nothing is signed: a forged request makes a partner send packets
// that the other node drops, and a forged reply needs the random number of its request.
type note struct {
	Request *request `json:"request,omitempty"`
	Reply   *reply   `json:"reply,omitempty"`
}

// request asks a partner to send packets through a tunnel.
type request struct {
	// Number is the number of the first packet and its answer. The others follow.
	Number  uint32     `json:"number"`
	To      netip.Addr `json:"to"`
	Backend netip.Addr `json:"backend,omitzero"` // IPVS limits packets by the route to a backend
	MTU     int        `json:"mtu"`
	Small   bool       `json:"small,omitempty"`
	Packets []wanted   `json:"packets"`
}

// wanted is the first packet of a client.
type wanted struct {
	VIP    netip.Addr     `json:"vip"`
	Port   uint16         `json:"port"`
	Proto  model.Protocol `json:"proto"`
	Client netip.Addr     `json:"client"`
}

// reply says what became of each packet. It has none if the partner cannot take part now.
type reply struct {
	Number  uint32 `json:"number"`
	IPv6    bool   `json:"ipv6,omitempty"`
	MTU     int    `json:"mtu,omitempty"` // of the partner's routes
	Packets []fate `json:"packets,omitempty"`
}

type fate struct {
	Unknown  bool   `json:"unknown,omitempty"` // the partner's table lacks the VIP
	Refusal  string `json:"refusal,omitempty"`
	Answered bool   `json:"answered,omitempty"`
	// Which packet of a client has passed the partner's firewalls. Older speakers report neither.
	SYN bool `json:"syn,omitempty"`
	ACK bool `json:"ack,omitempty"`
}

type told[T any] struct {
	from string
	note T
}

// Told handles a note from the speaker of a node. It does not block.
func (t *Prober) Told(node string, data json.RawMessage) {
	var n note
	if json.Unmarshal(data, &n) != nil {
		return // of a later version
	}
	if n.Request != nil {
		offer(t.requests, told[*request]{node, n.Request})
	}
	if n.Reply != nil {
		for i, f := range n.Reply.Packets {
			n.Reply.Packets[i].Refusal = printable.Line(f.Refusal[:min(len(f.Refusal), 100)])
		}
		now := time.Now()
		t.toldAt.Store(&now)
		offer(t.lane(n.Reply.IPv6).replies, told[*reply]{node, n.Reply})
	}
}

// offer adds an item to a queue, unless the queue is full.
func offer[T any](queue chan T, item T) {
	select {
	case queue <- item:
	default:
	}
}

func (t *Prober) tell(node string, n note) {
	if data, err := json.Marshal(n); err == nil { // it has only numbers, addresses and texts
		t.config.Tell(node, data)
	}
}

// serve carries out the requests of other nodes until the context ends.
func (t *Prober) serve(ctx context.Context) {
	for limiter := rate.NewLimiter(requestsPerSecond, requestsPerSecond); limiter.Wait(ctx) == nil; {
		select {
		case <-ctx.Done():
		case got := <-t.requests:
			t.tell(got.from, note{Reply: t.carryOut(got.from, got.note)})
		}
	}
}

// carryOut sends the packets of a request.
func (t *Prober) carryOut(node string, asked *request) *reply {
	w, out := t.work.Load(), &reply{Number: asked.Number, IPv6: asked.To.Is6()}
	if len(w.TunnelEndpoints) == 0 && !w.Encapsulates || len(asked.Packets) > batch ||
		!slices.Contains(w.cluster.Addresses(node), asked.To) {
		return out
	}
	mtu, source := t.config.Way(asked.To)
	if mtu == 0 {
		return out
	}
	if asked.Backend.IsValid() {
		toBackend, _ := t.config.Way(asked.Backend)
		mtu = min(mtu, cmp.Or(toBackend, mtu))
	}
	out.MTU = min(mtu, model.EthernetMTU)
	size := min(out.MTU, asked.MTU) - 40 // as the largest segment of a client
	if asked.Small {
		size = 0
	}
	for _, carrier := range w.PodTunnels {
		if carrier.Pod.IsUnspecified() && carrier.Endpoint.Is6() == asked.To.Is6() {
			source = carrier.Endpoint // as chain carrying does
		}
	}
	for i, p := range asked.Packets {
		number := asked.Number + uint32(i)
		f, err := t.fateOf(number, p.Proto)
		f.Unknown = err != nil || w.VIPs.Find(p.VIP) == nil || !sameFamily(source, p.VIP, p.Client)
		if !f.Unknown {
			if err := t.config.Send(wrap(source, asked.To, opening(p, number, size))); err != nil {
				f.Refusal = err.Error()
			}
		}
		out.Packets = append(out.Packets, f)
	}
	return out
}

// fateOf returns what this node's kernel has recorded of the other node's packets.
func (t *Prober) fateOf(number uint32, proto model.Protocol) (f fate, err error) {
	f.Answered, err = t.config.ProbePassed(model.StepAnswered, number)
	if err == nil && proto == model.TCP {
		f.ACK, err = t.config.ProbePassed(model.StepClientACK, number)
	}
	if err == nil && proto == model.TCP && !f.ACK {
		f.SYN, err = t.config.ProbePassed(model.StepClientSYN, number)
	}
	return f, err
}

func sameFamily(addresses ...netip.Addr) bool {
	return !slices.ContainsFunc(addresses, func(a netip.Addr) bool {
		return !a.IsValid() || a.BitLen() != addresses[0].BitLen()
	})
}
