package sysctl

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
)

// With accept_ra=1, the default, an interface accepts router advertisements only while it does not forward
// (ip-sysctl.rst). So it gets accept_ra=2 before Fairlead turns forwarding on, even if no router has advertised yet.

// keepAcceptRAOnAll makes all interfaces keep accepting router advertisements after IPv6 forwarding is turned on.
func (s *Sysctls) keepAcceptRAOnAll() (changed []string, err error) {
	if s.Side == Inside {
		return nil, nil // the datapath's namespace has only static routes
	}
	entries, err := os.ReadDir(s.filePath("ipv6/conf"))
	if err != nil {
		return nil, fmt.Errorf("list the interfaces with IPv6: %w", err)
	}
	var names []string
	for _, entry := range entries {
		name := entry.Name()
		// Skip "default", which new interfaces inherit. They lead to pods or containers, whose router advertisements
		// the host must not accept.
		if name != "all" && name != "lo" && name != "default" {
			names = append(names, name)
		}
	}
	return s.keepAcceptRA(names)
}

// keepAcceptRAOn sets accept_ra=2 on an interface, so that it still accepts router advertisements after
// forwarding is turned on for it. It does the same for all other interfaces that have routes from router
// advertisements, because turning on forwarding for one interface makes the kernel delete their routes too
// (rt6_purge_dflt_routers in net/ipv6/route.c).
func (s *Sysctls) keepAcceptRAOn(name string) error {
	others, err := s.interfacesWithRARoutes()
	if err != nil {
		return err
	}
	_, err = s.keepAcceptRA(append(others, name))
	return err
}

// keepAcceptRA sets accept_ra=2 on those of the interfaces that would stop accepting advertisements.
func (s *Sysctls) keepAcceptRA(names []string) (changed []string, err error) {
	for _, name := range names {
		if !s.losesRAIfForwarding(name) {
			continue
		}
		want := acceptAdvertisements.forInterface(name)
		done, err := s.set(want)
		// A missing sysctl is not an error, because a pod's interface may just have been deleted.
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return changed, fmt.Errorf("IPv6 forwarding stays off, because %s would ignore router advertisements: %w", name, err)
		}
		if done {
			changed = append(changed, sysctlName(want.path))
		}
	}
	return changed, nil
}

// losesRAIfForwarding reports whether an interface exists, and accepts advertisements only because it does not forward.
func (s *Sysctls) losesRAIfForwarding(name string) bool {
	accepts, _ := s.read("ipv6/conf/" + name + "/accept_ra")
	forwards, _ := s.read("ipv6/conf/" + name + "/forwarding")
	return accepts == "1" && forwards == "0"
}

// interfacesWithRARoutes returns the interfaces that have routes from router advertisements.
func (s *Sysctls) interfacesWithRARoutes() ([]string, error) {
	name := cmp.Or(s.Routes, "/proc/thread-self/net/ipv6_route")
	table, err := os.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the routes from router advertisements: %w", err)
	}
	return parseRAInterfaces(string(table)), nil
}

// routeAddrconf is RTF_ADDRCONF (linux/ipv6_route.h): the kernel made the route from a router
// advertisement.
const routeAddrconf = 0x00040000

// Columns of /proc/net/ipv6_route (net/ipv6/route.c, rt6_info_route): destination, its prefix
// length, source, its prefix length, next hop, metric, reference count, use count, flags,
// interface.
const (
	routeColumns = 10
	routeFlags   = 8
	routeDevice  = 9
)

// parseRAInterfaces returns the interfaces that have a route from a router advertisement, sorted by
// name. It skips lines that it cannot parse.
func parseRAInterfaces(table string) []string {
	var names []string
	for line := range strings.Lines(table) {
		columns := strings.Fields(line)
		if len(columns) != routeColumns {
			continue
		}
		flags, err := strconv.ParseUint(columns[routeFlags], 16, 32)
		if err == nil && flags&routeAddrconf != 0 &&
			!strings.ContainsRune(columns[routeDevice], '/') {
			names = append(names, columns[routeDevice])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
