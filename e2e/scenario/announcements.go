package scenario

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// Announcement is a packet that claims an address: an ARP request or reply from the address, such as a gratuitous
// ARP, or a neighbor advertisement.
type Announcement struct {
	At   time.Duration // since 1970, by the clock of all of the lab
	Addr netip.Addr
	MAC  string // of the frame's sender
}

// announcementLine matches lines of tcpdump with time (-tt) and link-level header (-e).
var announcementLine = regexp.MustCompile(
	`^([0-9]+\.[0-9]+) ([0-9a-f:]{17}) > .*(?:tell|Reply|neighbor advertisement, tgt is) ([0-9a-f.:]+)`,
)

// RecordAnnouncements records announcements on the LAN as seen by a host. stop ends the recording and returns the
// announcements.
func (s *Scenario) RecordAnnouncements(
	ctx context.Context, host string,
) (stop func() ([]Announcement, error), err error) {
	var all []Announcement
	end, err := s.FollowAnnouncements(ctx, host, func(a Announcement) { all = append(all, a) })
	if err != nil {
		return nil, err
	}
	return func() ([]Announcement, error) {
		err := end()
		return all, err
	}, nil
}

// FollowAnnouncements passes each announcement that a host sees to heard, up to a second late, until stop is called.
func (s *Scenario) FollowAnnouncements(ctx context.Context, host string, heard func(Announcement)) (stop func() error, err error) {
	reader, writer := io.Pipe()
	signals, ended := make(chan os.Signal, 1), make(chan error, 1)
	var errs bytes.Buffer
	go func() {
		err := s.Exec(ctx, host, cluster.Stdio{Out: writer, Err: &errs, Signals: signals},
			"sh", "-c",
			"exec tcpdump -i eth0 -l -e -n -tt 'arp or (icmp6 and ip6[40] == 136)' 2>&1")
		_ = writer.Close()
		ended <- err
	}()
	lines := bufio.NewScanner(reader)
	for lines.Scan() && !strings.HasPrefix(lines.Text(), "listening on") {
	}
	if lines.Err() != nil || lines.Text() == "" {
		return nil, fmt.Errorf("tcpdump on %s does not listen: %w: %s",
			host, errors.Join(lines.Err(), <-ended), errs.String())
	}
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines.Scan() {
			if a, ok := parseAnnouncement(lines.Text()); ok {
				heard(a)
			}
		}
	})
	return func() error {
		signals <- syscall.SIGTERM
		err := <-ended
		reading.Wait()
		return errors.Join(err, lines.Err())
	}, nil
}

func parseAnnouncement(line string) (Announcement, bool) {
	fields := announcementLine.FindStringSubmatch(line)
	if fields == nil {
		return Announcement{}, false
	}
	at, err := time.ParseDuration(fields[1] + "s")
	if err != nil {
		return Announcement{}, false
	}
	addr, err := netip.ParseAddr(fields[3])
	return Announcement{At: at, Addr: addr, MAC: fields[2]}, err == nil
}

// AnnouncementOverlap returns the longest time for which a host continued to announce an address after the
// next host had started, and the number of hosts that announced it.
func AnnouncementOverlap(all []Announcement, addr netip.Addr) (longest time.Duration, hosts int) {
	first, last := map[string]time.Duration{}, map[string]time.Duration{}
	for _, a := range all {
		if a.Addr != addr {
			continue
		}
		if _, known := first[a.MAC]; !known {
			first[a.MAC] = a.At
		}
		last[a.MAC] = a.At
	}
	for mac, until := range last {
		for other, from := range first {
			if other != mac && from > first[mac] {
				longest = max(longest, until-from)
			}
		}
	}
	return longest, len(first)
}
