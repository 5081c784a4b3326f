package standalone

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/fairlead/fairlead/pkg/api/v1alpha1"
	"github.com/fairlead/fairlead/pkg/datapath/sysctl"
)

const (
	// certificateTimeout limits a TLS handshake with an API server.
	certificateTimeout = 2 * time.Second
	// apiServerPort is the default of kubeadm, K3s and RKE2.
	apiServerPort = 6443
)

// apiServer is a backend of a control plane VIP.
type apiServer struct {
	vip     netip.Addr
	backend netip.AddrPort
}

// CheckCertificates checks whether the API servers of a control plane have certificates for the VIP. It returns no finding
// for a file without API servers.
func (c *Content) CheckCertificates(ctx context.Context) []sysctl.Finding {
	servers := c.apiServers()
	if len(servers) == 0 {
		return nil
	}

	certificates, errs := make([]*x509.Certificate, len(servers)), make([]error, len(servers))
	var work sync.WaitGroup
	for i, server := range servers {
		work.Go(func() { certificates[i], errs[i] = readCertificate(ctx, server.backend) })
	}
	work.Wait()

	var invalid, unread []string
	for i, server := range servers {
		if errs[i] != nil {
			unread = append(unread, fmt.Sprintf("the certificate of %s was not checked (%v)", server.backend, errs[i]))
		} else if certificates[i].VerifyHostname(server.vip.String()) != nil {
			invalid = append(invalid, fmt.Sprintf("the certificate of %s does not include %s", server.backend, server.vip))
		}
	}

	finding := sysctl.Finding{
		What: "certificates", State: sysctl.OK, Detail: strings.Join(slices.Concat(invalid, unread), "; "),
		Why: "clients connect to the API server through the VIP, so its certificate must include the VIP",
	}
	switch {
	case len(invalid) > 0:
		finding.State = sysctl.NeedsYou
		finding.Remedy = "add the VIP to apiServer.certSANs in kubeadm's ClusterConfiguration. Then move apiserver.crt and " +
			"apiserver.key to a backup directory, and run kubeadm init phase certs apiserver --config FILE, where FILE has that configuration"
	case len(unread) > 0:
		finding.State, finding.Remedy = sysctl.Note, "run this check again when the API servers are running"
	}
	return []sysctl.Finding{finding}
}

// apiServers returns the backends that look like Kubernetes API servers. Other HTTPS servers, such as an ingress
// controller, are left out because their certificates usually have host names and no IP addresses.
func (c *Content) apiServers() (servers []apiServer) {
	for _, vip := range c.VIPs {
		addr := netip.MustParseAddr(vip.Spec.Address)
		for _, f := range vip.Spec.Frontends {
			usesTLS := f.HealthCheck != nil && f.HealthCheck.Type == v1alpha1.CheckHTTPS
			if !usesTLS || f.Backends == nil || f.Backends.Kind != v1alpha1.BackendNodes {
				continue
			}

			hasHealthPath := slices.Contains([]string{"/readyz", "/livez"}, f.HealthCheck.Path)
			for _, backend := range c.backendsOf(f) {
				server := apiServer{addr, backend}
				isAPIServer := hasHealthPath || f.Port == apiServerPort || backend.Port() == apiServerPort
				if isAPIServer && backend.Addr().Is4() == addr.Is4() && !slices.Contains(servers, server) {
					servers = append(servers, server)
				}
			}
		}
	}
	return servers
}

func readCertificate(ctx context.Context, server netip.AddrPort) (*x509.Certificate, error) {
	ctx, cancel := context.WithTimeout(ctx, certificateTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{
		// The CA is not known here. The certificate is only inspected, and no data is sent.
		InsecureSkipVerify: true,
	}}
	conn, err := dialer.DialContext(ctx, "tcp", server.String())
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }() // nothing was sent
	secured, ok := conn.(*tls.Conn)
	if !ok || len(secured.ConnectionState().PeerCertificates) == 0 {
		return nil, errors.New("the server sent no certificate")
	}
	return secured.ConnectionState().PeerCertificates[0], nil
}
