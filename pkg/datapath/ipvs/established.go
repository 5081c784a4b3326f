package ipvs

import (
	"fmt"
	"io"
	"os"
	"time"

	"github.com/fairlead/fairlead/pkg/model"
)

// EachEstablished calls visit for each established TCP connection in the IPVS of the calling thread's network
// namespace. It stops at the deadline, and reports whether it has read the whole table. Unlike conntrack, IPVS also
// knows the backend of a DSR connection.
func EachEstablished(deadline time.Time, visit func(model.Connection)) (all bool, err error) {
	file, err := os.Open(connectionTable)
	if err != nil {
		return false, fmt.Errorf("list the connections of IPVS: %w", err)
	}
	defer func() { _ = file.Close() }()
	table := &deadlineReader{Reader: file, deadline: deadline}
	err = eachConnection(table, visit, "ESTABLISHED")
	return err == nil && !table.expired, err
}

// deadlineReader is a reader that returns io.EOF once the deadline has passed.
type deadlineReader struct {
	io.Reader
	deadline time.Time
	expired  bool
}

func (r *deadlineReader) Read(buffer []byte) (int, error) {
	r.expired = time.Now().After(r.deadline)
	if r.expired {
		return 0, io.EOF
	}
	return r.Reader.Read(buffer)
}
