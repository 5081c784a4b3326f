package main

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/fairlead/fairlead/pkg/diagnose/collect"
	"github.com/fairlead/fairlead/pkg/kube"
)

// connection connects commands to the cluster, with the kubeconfig and the connection flags of
// kubectl.
type connection struct {
	kubeconfig string
	overrides  clientcmd.ConfigOverrides
	// systemNamespace is the namespace of the speakers' Leases.
	systemNamespace string

	// startup is how long the program took to reach main.
	startup time.Duration

	clients *kube.Clients
	// serverHost is the host name or IP address at which the clients reach the API server.
	serverHost string
	// namespace is used for Services that are given without a namespace.
	namespace string
	// clockOffset is how far the API server's clock is ahead of the local clock, as a
	// time.Duration.
	clockOffset atomic.Int64
}

// addFlags adds the connection flags.
func (c *connection) addFlags(flags *pflag.FlagSet) {
	flags.StringVar(&c.kubeconfig, clientcmd.RecommendedConfigPathFlag, "",
		"path of the kubeconfig file")
	clientcmd.BindOverrideFlags(&c.overrides, flags, clientcmd.RecommendedConfigOverrideFlags(""))
	flags.StringVar(&c.systemNamespace, "system-namespace", "fairlead-system",
		"namespace in which Fairlead runs")
}

// isDisabled reports whether the user has asked for no cluster, with --kubeconfig=/dev/null. In a pod, client-go would
// replace that empty kubeconfig with the pod's ServiceAccount.
func (c *connection) isDisabled() bool {
	return c.kubeconfig == os.DevNull && c.overrides.ClusterInfo.Server == ""
}

// connect returns a reader of the cluster.
func (c *connection) connect() (*collect.Reader, error) {
	if err := c.createClients(); err != nil {
		return nil, err
	}
	return &collect.Reader{Clients: c.clients, SystemNamespace: c.systemNamespace, DefaultNamespace: c.namespace, Now: c.now}, nil
}

// withReader returns a function for cobra's RunE that connects to the cluster, and then calls run with a reader of that
// cluster.
func (c *connection) withReader(run func(*cobra.Command, *collect.Reader, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		reader, err := c.connect()
		if err != nil {
			return err
		}
		return run(cmd, reader, args)
	}
}

// createClients reads the kubeconfig, unless the clients exist.
func (c *connection) createClients() error {
	if c.clients != nil {
		return nil
	}

	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	rules.ExplicitPath = c.kubeconfig
	loader := clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, &c.overrides)
	namespace, _, err := loader.Namespace()
	if err != nil {
		return kubeconfigError(err)
	}
	config, err := loader.ClientConfig()
	if err != nil {
		return kubeconfigError(err)
	}

	config.QPS, config.Burst = kube.DefaultQPS, kube.DefaultBurst
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return &clockTransport{next, c} })
	c.namespace = namespace
	if server, _, err := rest.DefaultServerUrlFor(config); err == nil { // NewClients reports an invalid URL
		c.serverHost = server.Hostname()
	}
	c.clients, err = kube.NewClients(kube.RepeatRequests(config))
	return err
}

// kubeconfigError describes an error in loading the kubeconfig. For an empty kubeconfig, client-go's own message
// recommends the variable KUBERNETES_MASTER, which has no effect here.
func kubeconfigError(err error) error {
	if clientcmd.IsEmptyConfig(err) {
		err = errors.New("no cluster is selected. Set KUBECONFIG, or use --kubeconfig or --context")
	}
	return fmt.Errorf("read the kubeconfig: %w", err)
}

// now returns the time on the API server's clock, accurate to a second. Timestamps in the cluster must not be compared
// with the local clock, which may be wrong.
func (c *connection) now() time.Time { return time.Now().Add(time.Duration(c.clockOffset.Load())) }

// clockTransport reads the API server's clock from its responses (RFC 9110 section 6.6.1).
type clockTransport struct {
	next       http.RoundTripper
	connection *connection
}

func (t *clockTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(request)
	if err == nil {
		if date, err := http.ParseTime(response.Header.Get("Date")); err == nil {
			t.connection.clockOffset.Store(int64(time.Until(date)))
		}
	}
	return response, err
}
