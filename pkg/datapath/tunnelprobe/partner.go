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

// message is what two speakers send each other. Nothing is signed: a forged request makes a partner send packets
// that the other node drops, and a forged reply needs the random number of its request.
type message struct {
	Request *request `json:"request,omitempty"`
	Reply   *reply   `json:"reply,omitempty"`
}

// request asks a partner to send packets through a tunnel.
type request struct {
	// Number is the random number of the first packet and its answer. The others count up from it.
	Number  uint32            `json:"number"`
	To      netip.Addr        `json:"to"`
	Backend netip.Addr        `json:"backend,omitzero"` // IPVS limits packets by the route to a backend
	MTU     int               `json:"mtu"`
	Small   bool              `json:"small,omitempty"`
	Packets []requestedPacket `json:"packets"`
}

// requestedPacket describes the first packet of a client, which the partner is to send.
type requestedPacket struct {
	VIP    netip.Addr     `json:"vip"`
	Port   uint16         `json:"port"`
	Proto  model.Protocol `json:"proto"`
	Client netip.Addr     `json:"client"`
}

// reply says what became of each packet. It has none if the partner cannot take part now.
type reply struct {
	Number  uint32         `json:"number"`
	IPv6    bool           `json:"ipv6,omitempty"`
	MTU     int            `json:"mtu,omitempty"` // of the partner's routes
	Packets []packetResult `json:"packets,omitempty"`
}

// packetResult is what the partner reports about the packets of one frontend.
type packetResult struct {
	Unknown   bool   `json:"unknown,omitempty"` // the partner's table lacks the VIP
	SendError string `json:"refusal,omitempty"`
	Answered  bool   `json:"answered,omitempty"`
	// Which packet of a client has passed the partner's firewalls. Older speakers report neither.
	SYN bool `json:"syn,omitempty"`
	ACK bool `json:"ack,omitempty"`
}

// received is a request or a reply with the node that has sent it.
type received[T any] struct {
	from string
	body T
}

// HandleMessage handles a message from the speaker of a node. It does not block.
func (pr *Prober) HandleMessage(node string, data json.RawMessage) {
	var n message
	if json.Unmarshal(data, &n) != nil {
		return // of a later version
	}
	if n.Request != nil {
		offer(pr.requests, received[*request]{node, n.Request})
	}
	if n.Reply != nil {
		for i, f := range n.Reply.Packets {
			n.Reply.Packets[i].SendError = printable.Line(f.SendError[:min(len(f.SendError), 100)])
		}
		now := time.Now()
		pr.lastReplyAt.Store(&now)
		offer(pr.lane(n.Reply.IPv6).replies, received[*reply]{node, n.Reply})
	}
}

// offer adds an item to a queue, unless the queue is full.
func offer[T any](queue chan T, item T) {
	select {
	case queue <- item:
	default:
	}
}

func (pr *Prober) sendMessage(node string, n message) {
	if data, err := json.Marshal(n); err == nil { // it has only numbers, addresses and texts
		pr.config.SendMessage(node, data)
	}
}

// serveRequests handles the requests of other nodes until the context ends.
func (pr *Prober) serveRequests(ctx context.Context) {
	for limiter := rate.NewLimiter(requestsPerSecond, requestsPerSecond); limiter.Wait(ctx) == nil; {
		select {
		case <-ctx.Done():
		case got := <-pr.requests:
			pr.sendMessage(got.from, message{Reply: pr.handleRequest(got.from, got.body)})
		}
	}
}

// handleRequest sends the packets of a request.
func (pr *Prober) handleRequest(node string, req *request) *reply {
	w := pr.input.Load()
	out := &reply{Number: req.Number, IPv6: req.To.Is6()}
	if len(w.TunnelEndpoints) == 0 && !w.Encapsulates || len(req.Packets) > frontendsPerRound ||
		!slices.Contains(w.cluster.Addresses(node), req.To) {
		return out
	}
	mtu, source := pr.config.Route(req.To)
	if mtu == 0 {
		return out
	}
	if req.Backend.IsValid() {
		toBackend, _ := pr.config.Route(req.Backend)
		mtu = min(mtu, cmp.Or(toBackend, mtu))
	}
	out.MTU = min(mtu, model.EthernetMTU)
	size := min(out.MTU, req.MTU) - 40 // as the largest segment of a client
	if req.Small {
		size = 0
	}
	for _, tunnel := range w.PodTunnels {
		if tunnel.Pod.IsUnspecified() && tunnel.Endpoint.Is6() == req.To.Is6() {
			source = tunnel.Endpoint // as chains encap-to-node4 and encap-to-node6 do
		}
	}
	for i, p := range req.Packets {
		number := req.Number + uint32(i)
		f, err := pr.recordedResult(number, p.Proto)
		f.Unknown = err != nil || w.VIPs.Find(p.VIP) == nil || !sameFamily(source, p.VIP, p.Client)
		if !f.Unknown {
			if err := pr.config.Send(encapsulate(source, req.To, clientPacket(p, number, size))); err != nil {
				f.SendError = err.Error()
			}
		}
		out.Packets = append(out.Packets, f)
	}
	return out
}

// recordedResult returns what this node's kernel has recorded of the other node's packets.
func (pr *Prober) recordedResult(number uint32, proto model.Protocol) (f packetResult, err error) {
	f.Answered, err = pr.config.ProbePassed(model.StepAnswered, number)
	if err == nil && proto == model.TCP {
		f.ACK, err = pr.config.ProbePassed(model.StepClientACK, number)
	}
	if err == nil && proto == model.TCP && !f.ACK {
		f.SYN, err = pr.config.ProbePassed(model.StepClientSYN, number)
	}
	return f, err
}

func sameFamily(addresses ...netip.Addr) bool {
	return !slices.ContainsFunc(addresses, func(a netip.Addr) bool {
		return !a.IsValid() || a.BitLen() != addresses[0].BitLen()
	})
}
