// Package connections has the table of open connections. Differently configured Services (modes) stay busy in a lab, while one
// operation follows the other. No client may notice more than a wait, unless the operation cites the sentence of the manual
// that allows it. Run it with make test-lab NAME=connections.
package connections
