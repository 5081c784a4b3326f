package ipvs

import (
	"fmt"
	"io"
	"os"

	"github.com/fairlead/fairlead/pkg/model"
)

// Handshakes returns the TCP connections in the IPVS connection table of the calling thread's network namespace,
// including recently closed ones. Each result says whether the connection got past the client's SYN. Only the beginning
// of a large table is read.
func Handshakes() ([]model.Handshake, error) {
	table, err := os.Open(connectionTable)
	if err != nil {
		return nil, fmt.Errorf("list the connections of IPVS: %w", err)
	}
	defer func() { _ = table.Close() }()
	return parseHandshakes(io.LimitReader(table, listedBytes))
}

func parseHandshakes(table io.Reader) (handshakes []model.Handshake, err error) {
	err = eachConnectionState(table, func(c model.Connection, state string) {
		handshakes = append(handshakes, model.Handshake{Connection: c, Answered: state != "SYN_RECV"})
	}, "SYN_RECV", "ESTABLISHED", "FIN_WAIT", "TIME_WAIT", "CLOSE_WAIT", "LAST_ACK", "CLOSE")
	return handshakes, err
}
