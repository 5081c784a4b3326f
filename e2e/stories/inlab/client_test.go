package inlab

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fairlead/fairlead/e2e/stories"
)

// The client opens a connection to each frontend this often, and waits so long for the answer.
const requestInterval, requestTimeout = 200 * time.Millisecond, 900 * time.Millisecond

// client runs on the client's host. It reads lists of frontends, and writes replies, as JSON.
type client struct {
	ownAddresses []string
	mu           sync.Mutex
}

func runClient(addresses string) {
	c, asked := &client{ownAddresses: strings.Fields(addresses)}, map[stories.Frontend]context.CancelFunc{}
	for input := json.NewDecoder(os.Stdin); ; {
		var frontends []stories.Frontend
		if input.Decode(&frontends) != nil {
			return
		}
		for f, stop := range asked {
			if !slices.Contains(frontends, f) {
				stop()
				delete(asked, f)
			}
		}
		for _, f := range frontends {
			if asked[f] == nil {
				asked[f] = c.start(f)
			}
		}
	}
}

func (c *client) start(f stories.Frontend) context.CancelFunc {
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		for ; ctx.Err() == nil; time.Sleep(requestInterval) {
			go c.sendRequest(f)
		}
	}()
	go func() {
		for ; ctx.Err() == nil && !f.UDP; time.Sleep(requestInterval) {
			c.keepConnection(ctx, f)
		}
	}()
	return stop
}

func (c *client) writeReply(reply stories.Reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = json.NewEncoder(os.Stdout).Encode(reply) // the input ends, too
}

func (c *client) sendRequest(f stories.Frontend) {
	network := "tcp"
	if f.UDP {
		network = "udp"
	}
	var answer stories.Answer
	conn, err := net.DialTimeout(network, f.At.String(), requestTimeout)
	if err == nil {
		defer conn.Close()
		answer, err = c.exchange(conn, f, requestTimeout)
	}
	if err != nil {
		c.writeReply(stories.Reply{Frontend: f, Failure: err.Error()})
		return
	}
	c.writeReply(stories.Reply{Frontend: f, Answers: []stories.Answer{answer}})
}

// keepConnection uses one connection until it breaks. It waits longer than a fault and the pauses of TCP last.
func (c *client) keepConnection(ctx context.Context, f stories.Frontend) {
	conn, err := net.DialTimeout("tcp", f.At.String(), requestTimeout)
	if err != nil {
		return
	}
	defer conn.Close()
	for backend := ""; ctx.Err() == nil; time.Sleep(time.Second) {
		asked := time.Now()
		answer, err := c.exchange(conn, f, 3*time.Minute)
		if err != nil {
			c.writeReply(stories.Reply{Frontend: f, Broken: stories.Break{Backend: backend, Why: err.Error(), Waited: time.Since(asked)}})
			return
		}
		backend = answer.Backend
	}
}

// exchange returns the answer of lab serve: its name, and the address that it saw.
func (c *client) exchange(conn net.Conn, f stories.Frontend, limit time.Duration) (stories.Answer, error) {
	conn.SetDeadline(time.Now().Add(limit))
	if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: story\r\n\r\n"); err != nil {
		return stories.Answer{}, err
	}
	reader := bufio.NewReader(conn)
	if !f.UDP {
		response, err := http.ReadResponse(reader, nil)
		if err != nil {
			return stories.Answer{}, err
		}
		defer response.Body.Close()
		reader = bufio.NewReader(response.Body)
	}
	line, err := reader.ReadString('\n')
	name, source, _ := strings.Cut(strings.TrimSpace(line), " ")
	return stories.Answer{Backend: name, SawClient: slices.Contains(c.ownAddresses, source)}, err
}
