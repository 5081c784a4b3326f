package main

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/fairlead/fairlead/pkg/model"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// writeTraffic prints a table of the ports, unless this host serves none.
func writeTraffic(w io.Writer, status standalone.Status) error {
	if status.TrafficError != "" {
		fmt.Fprintf(w, "\nCannot read the traffic counters: %s\n", status.TrafficError)
	}

	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	amount := func(count uint64) string { return model.Amount(float64(count)) }
	head := "\nTRAFFIC HERE\tPORT\tCONNS\tPKTS IN\tPKTS OUT\tBYTES IN\tBYTES OUT\n"
	for _, vip := range status.VIPs {
		for _, p := range vip.Traffic {
			packets, bytes := amount(p.PacketsOut), amount(p.BytesOut)
			if p.OneWay {
				packets, bytes = "-", "-"
			}
			fmt.Fprintf(table, "%s%s\t%d/%s\t%s\t%s\t%s\t%s\t%s\n", head, vip.Address, p.Port, p.Protocol,
				amount(p.Connections), amount(p.PacketsIn), packets, amount(p.BytesIn), bytes)
			head = ""
		}
	}

	return table.Flush()
}
