package model

import "fmt"

// TopicTraffic is the topic of the NodeQuery that speakers answer with a list of Rates.
const TopicTraffic = "Traffic"

// Rate is the traffic of a frontend per second. "In" is from clients, and "Out" is to clients.
type Rate struct {
	// Frontend is the result of Frontend.Name, such as 192.0.2.1:80/TCP.
	Frontend    string  `json:"frontend"`
	Connections float64 `json:"connectionsPerSecond"`
	PacketsIn   float64 `json:"packetsInPerSecond"`
	PacketsOut  float64 `json:"packetsOutPerSecond"`
	BytesIn     float64 `json:"bytesInPerSecond"`
	BytesOut    float64 `json:"bytesOutPerSecond"`
	// OneWay is true if the backends reply directly to the clients, so that the Out rates are unknown.
	OneWay bool `json:"oneWay,omitempty"`
}

// Amount formats a number with three significant digits and an SI prefix, as in 1.25k.
func Amount(value float64) string {
	const prefixes = "kMGTPE"
	prefix := ""
	for i := 0; value >= 999.5 && i < len(prefixes); i++ {
		value, prefix = value/1000, prefixes[i:i+1]
	}
	return fmt.Sprintf("%.3g%s", value, prefix)
}
