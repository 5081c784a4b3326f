package kube

import (
	"fmt"
	"net/http"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/runtime"
	utilnet "k8s.io/apimachinery/pkg/util/net"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/fairlead/fairlead/pkg/generated/clientset/versioned"
)

// Default rate limits: requests a second, and requests in a burst. With client-go's own defaults,
// 5 and 10, the 10th Service of a burst would wait for seconds. The priority and fairness feature
// of the API server protects it from overload.
const (
	DefaultQPS   = 200
	DefaultBurst = 400
)

// ClientConfig describes the connection to the API server.
type ClientConfig struct {
	// Kubeconfig is the path of a kubeconfig file. If empty, the pod's ServiceAccount is used.
	Kubeconfig string
	// QPS and Burst limit requests to the API server: requests a second, and requests in a burst.
	QPS   float32
	Burst int
	// UserAgent identifies this client in the API server's logs.
	UserAgent string
}

// AddFlags adds --kubeconfig, --kube-api-qps and --kube-api-burst. Values that are already set
// become the defaults.
func (c *ClientConfig) AddFlags(flags *pflag.FlagSet) {
	c.Defaults()
	flags.StringVar(&c.Kubeconfig, "kubeconfig", c.Kubeconfig,
		"path of a kubeconfig file; if empty, the ServiceAccount of the pod is used")
	flags.Float32Var(&c.QPS, "kube-api-qps", c.QPS,
		"maximum sustained number of requests per second to the API server")
	flags.IntVar(&c.Burst, "kube-api-burst", c.Burst,
		"maximum number of requests in a burst to the API server")
}

// Defaults replaces zero values with the defaults.
func (c *ClientConfig) Defaults() {
	if c.QPS == 0 {
		c.QPS = DefaultQPS
	}
	if c.Burst == 0 {
		c.Burst = DefaultBurst
	}
}

// Validate returns an error for the first invalid value.
func (c *ClientConfig) Validate() error {
	if c.QPS <= 0 {
		return fmt.Errorf("invalid --kube-api-qps=%v: must be greater than 0, for example %d", c.QPS, DefaultQPS)
	}
	if c.Burst < 1 {
		return fmt.Errorf("invalid --kube-api-burst=%d: must be at least 1, for example %d",
			c.Burst, DefaultBurst)
	}
	return nil
}

// RESTConfig returns the client-go configuration for the current context of the kubeconfig, or for
// the pod's ServiceAccount.
func (c *ClientConfig) RESTConfig() (*rest.Config, error) {
	var (
		config *rest.Config
		err    error
	)
	if c.Kubeconfig == "" {
		config, err = rest.InClusterConfig()
		if err != nil {
			return nil, fmt.Errorf("cannot read the pod's ServiceAccount: %w. Outside a pod, pass --kubeconfig=FILE", err)
		}
	} else {
		rules := &clientcmd.ClientConfigLoadingRules{ExplicitPath: c.Kubeconfig}
		config, err = clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules,
			nil).ClientConfig()
		if err != nil {
			return nil, fmt.Errorf("--kubeconfig=%s: %w", c.Kubeconfig, err)
		}
	}

	config.QPS = c.QPS
	config.Burst = c.Burst
	if c.UserAgent != "" {
		config.UserAgent = c.UserAgent
	} else {
		config.UserAgent = rest.DefaultKubernetesUserAgent()
	}
	return config, nil
}

// Clients holds the clients for built-in and Fairlead types. They share connections and one rate
// limit.
type Clients struct {
	Core     kubernetes.Interface
	Fairlead versioned.Interface
}

// NewClients creates both clients from config, without sending anything yet. Built-in types are
// encoded as protobuf, Fairlead types as JSON. client-go normally shares connections between
// clients with the same configuration; these clients have their own dialer and therefore their own
// connections.
func NewClients(config *rest.Config) (*Clients, error) {
	client, err := newHTTPClient(config)
	if err != nil {
		return nil, err
	}
	return clientsOn(client, config)
}

// newHTTPClient returns a client that closes connections on which the API server has stopped responding (see
// SilenceLimit).
func newHTTPClient(config *rest.Config) (*http.Client, error) {
	setHTTP2PingTimes()
	config = rest.CopyConfig(config)
	d := &dialer{dial: dialTCP, usesTLS: rest.IsConfigTransportTLS(*config)}
	if config.Dial != nil {
		d.dial = config.Dial
	}
	config.Dial = d.DialContext
	client, err := rest.HTTPClientFor(config)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", config.Host, err)
	}
	return client, nil
}

func clientsOn(shared *http.Client, config *rest.Config) (*Clients, error) {
	config = rest.CopyConfig(config)
	if config.RateLimiter == nil {
		config.RateLimiter = newRateLimiter(config.QPS, config.Burst)
	}
	core := rest.CopyConfig(config)
	core.ContentType = runtime.ContentTypeProtobuf
	core.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	coreClient, err := kubernetes.NewForConfigAndClient(core, shared)
	if err != nil {
		return nil, fmt.Errorf("create the client of built-in types for %s: %w", config.Host, err)
	}
	client, err := versioned.NewForConfigAndClient(config, shared)
	if err != nil {
		return nil, fmt.Errorf("create the client of fairlead.dev types for %s: %w",
			config.Host, err)
	}
	return &Clients{Core: coreClient, Fairlead: client}, nil
}

// NewLeaseClients creates clients for Leases. They share no connection and no rate limit with
// other clients, because renewals must not wait in a queue.
func NewLeaseClients(config *rest.Config) (*Clients, error) {
	config = rest.CopyConfig(config)
	config.QPS = -1
	watches, err := newHTTPClient(config)
	if err != nil {
		return nil, err
	}
	config.NextProtos = []string{"http/1.1"}
	others, err := newHTTPClient(config)
	if err != nil {
		return nil, err
	}
	return clientsOn(&http.Client{Transport: leaseTransport{watches.Transport, others.Transport}}, config)
}

// leaseTransport sends watches over HTTP/2, whose pings detect a dead server, and all other requests over HTTP/1.1.
// With HTTP/1.1, canceling a Lease renewal also closes its connection. With HTTP/2, the next renewal would reuse the
// broken connection and hang too.
type leaseTransport struct{ watches, others http.RoundTripper }

func (t leaseTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	if isWatch(request) {
		return t.watches.RoundTrip(request)
	}
	response, err := t.others.RoundTrip(request)
	// After an error, close the idle connections too, because they may lead to the same dead API server.
	if err != nil {
		utilnet.CloseIdleConnectionsFor(t.others)
	}
	return response, err
}
