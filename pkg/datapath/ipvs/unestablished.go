package ipvs

import (
	"bufio"
	"encoding/hex"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/fairlead/fairlead/pkg/model"
)

// Connection is an entry of the IPVS connection table.
type Connection struct {
	Client  netip.AddrPort
	To      model.Frontend
	Backend netip.Addr
}

const connectionTable = "/proc/thread-self/net/ip_vs_conn"

// listedBytes limits how much of /proc/net/ip_vs_conn is read, to about 5,000 connections. Reading more is slow,
// because the kernel walks its table from the beginning for each page of output.
const listedBytes = 400 << 10

// Unestablished returns the TCP connections that are in their handshake or were reset, in the calling thread's network
// namespace. It reads only the beginning of a large table (listedBytes).
func Unestablished() ([]Connection, error) {
	table, err := os.Open(connectionTable)
	if err != nil {
		return nil, fmt.Errorf("list the connections of IPVS: %w", err)
	}
	defer func() { _ = table.Close() }()
	return parseUnestablished(io.LimitReader(table, listedBytes))
}

func parseUnestablished(table io.Reader) (connections []Connection, err error) {
	err = eachConnection(table, func(c model.Connection) {
		connections = append(connections, Connection{Client: c.Client, To: c.Frontend(), Backend: c.Backend.Addr()})
	}, "SYN_RECV", "CLOSE")
	return connections, err
}

// eachConnection calls visit for each TCP connection that is in one of the given states.
func eachConnection(table io.Reader, visit func(model.Connection), states ...string) error {
	return eachConnectionState(table, func(c model.Connection, _ string) { visit(c) }, states...)
}

// eachConnectionState is like eachConnection, and also passes the state. It reads lines such as
// "TCP 0A580002 9C40 0A576401 0050 0AF40202 1F90 SYN_RECV 58".
func eachConnectionState(table io.Reader, visit func(c model.Connection, state string), states ...string) error {
	const protocol, client, vip, backend, state, expires = 0, 1, 3, 5, 7, 8
	lines := bufio.NewScanner(table)
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) > expires && fields[protocol] == "TCP" && slices.Contains(states, fields[state]) {
			visit(model.Connection{
				Client: parseEndpoint(fields[client:]), To: parseEndpoint(fields[vip:]), Backend: parseEndpoint(fields[backend:]),
			}, fields[state])
		}
	}
	return lines.Err()
}

// parseEndpoint parses a hexadecimal address and port. It ignores errors, because an invalid result does not match any
// frontend.
func parseEndpoint(fields []string) netip.AddrPort {
	bytes, _ := hex.DecodeString(strings.ReplaceAll(fields[0], ":", ""))
	addr, _ := netip.AddrFromSlice(bytes)
	port, _ := strconv.ParseUint(fields[1], 16, 16)
	return netip.AddrPortFrom(addr, uint16(port))
}
