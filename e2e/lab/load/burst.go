package load

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A burst is flowBatch packets in one system call. All hosts of a lab have one kernel, so the packets pass
// all hosts, and their answers return, before the call ends. The time of the call is that of the kernel.

// MaxBursts is the number of rounds for which the source ports suffice.
const MaxBursts = (1<<16 - firstPort) / flowBatch

// bursts sends the bursts for one target, each packet from a new port.
type bursts struct {
	*flows
	measure Measure
}

// burstsFor returns a function that sends a burst to a target. Each target has a source address of its own,
// so that connections to the same backend do not compete for ports.
func (o Options) burstsFor(targets []netip.AddrPort) (turn turn, end func(), err error) {
	all := map[netip.AddrPort]bursts{}
	end = func() {
		for _, b := range all {
			b.close()
		}
	}
	protocol, from := unix.IPPROTO_TCP, o.From
	if o.Measure == Open {
		protocol = unix.IPPROTO_UDP
	}
	for _, target := range targets {
		if _, known := all[target]; known {
			continue
		}
		f, err := newFlows(protocol, from, target)
		if err != nil {
			end()
			return nil, nil, err
		}
		f.source = netip.AddrPortFrom(from, firstPort)
		all[target], from = bursts{f, o.Measure}, from.Next()
	}
	return func(ctx context.Context, target netip.AddrPort) (Result, error) {
		if err := ctx.Err(); err != nil {
			return Result{}, err
		}
		return all[target].burst()
	}, end, nil
}

func (b bursts) burst() (Result, error) {
	packets := make([][]byte, flowBatch)
	for i := range packets {
		packets[i] = syn(b.source, b.target)
		if b.measure == Open {
			packets[i] = emptyDatagram(b.source, b.target)
		}
		b.nextPort()
	}
	sent, took, err := transfer(b.fd, unix.SYS_SENDMMSG, packets, 0)
	if err != nil {
		return Result{}, fmt.Errorf("send: %w", err)
	}
	if b.measure == Kernel {
		sent, err = b.refusals()
		if err != nil {
			return Result{}, fmt.Errorf("no connection was refused at once: %w", err)
		}
	}
	return Result{
		Target: b.target.String(), Done: int64(sent), Failed: flowBatch - sent,
		PerSecond: float64(sent) / took.Seconds(),
	}, nil
}

// refusals counts the resets that have arrived.
func (b bursts) refusals() (refused int, err error) {
	packets := make([][]byte, 2*flowBatch) // with room for late ones of the last burst
	for i := range packets {
		packets[i] = make([]byte, 64)
	}
	received, _, err := transfer(b.fd, unix.SYS_RECVMMSG, packets, 0)
	for _, packet := range packets[:received] {
		if b.isRefusal(packet) {
			refused++
		}
	}
	return min(refused, flowBatch), err
}

// transfer calls sendmmsg(2) or recvmmsg(2), which package unix lacks. It never waits.
func transfer(fd int, call uintptr, packets [][]byte, flags uintptr) (count int, took time.Duration, err error) {
	messages := make([]struct {
		unix.Msghdr
		length uint32
	}, len(packets))
	for i, packet := range packets {
		messages[i].Iov = &unix.Iovec{Base: &packet[0]}
		messages[i].Iov.SetLen(len(packet))
		messages[i].SetIovlen(1)
	}
	start := time.Now()
	n, _, errno := unix.RawSyscall6(call, uintptr(fd), uintptr(unsafe.Pointer(&messages[0])),
		uintptr(len(messages)), unix.MSG_DONTWAIT|flags, 0, 0)
	took = time.Since(start)
	if errno != 0 {
		return 0, 0, errno
	}
	return int(n), took, nil
}

// emptyDatagram returns a UDP header (RFC 768).
func emptyDatagram(source, target netip.AddrPort) []byte {
	header := make([]byte, 8)
	binary.BigEndian.PutUint16(header, source.Port())
	binary.BigEndian.PutUint16(header[2:], target.Port())
	binary.BigEndian.PutUint16(header[4:], uint16(len(header)))
	binary.BigEndian.PutUint16(header[6:], checksum(unix.IPPROTO_UDP, source.Addr(), target.Addr(), header))
	return header
}
