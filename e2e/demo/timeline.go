package main

import (
	"strings"
	"time"

	"github.com/fairlead/fairlead/e2e/cluster"
)

// cell is the time that one sign of a timeline stands for.
const cell = 100 * time.Millisecond

const (
	answeredSign = "■"
	mixedSign    = "□"
	silentSign   = "·"
	legend       = "each 0.1 s: " + answeredSign + " all answered, " + mixedSign + " some, " + silentSign + " none"
)

// shownCells is the length of a timeline, unless requests fail later.
const shownCells = 50

// timeline shows when a URL answered, with a sign for each slice of a probe. Every failed request shows.
func timeline(slices []cluster.ProbeSlice) string {
	for len(slices) > shownCells && slices[len(slices)-2].Failed+slices[len(slices)-1].Failed == 0 {
		slices = slices[:len(slices)-1]
	}
	var out strings.Builder
	for _, slice := range slices {
		switch {
		case slice.Answered == 0:
			out.WriteString(silentSign)
		case slice.Failed > 0:
			out.WriteString(mixedSign)
		default:
			out.WriteString(answeredSign)
		}
	}
	return out.String()
}
