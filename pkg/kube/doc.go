// Package kube connects Fairlead's programs to the Kubernetes API server. It provides the client configuration,
// clients, an event recorder, Prometheus metrics of work queues, the informers of a speaker, the updates of a VIP's
// status, and both sides of NodeQueries. It also contains the HTTP server for operators (/metrics, /healthz, /readyz).
//
// The package owns connection settings: rate limits, content type, user agent. It decides nothing
// about VIPs and has no package-level state. Events are sent on a best-effort basis, so nothing
// may depend on their arrival.
package kube
