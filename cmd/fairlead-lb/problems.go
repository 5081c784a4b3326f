package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/fairlead/fairlead/pkg/model/reason"
	"github.com/fairlead/fairlead/pkg/standalone"
)

// checkNoFault returns an error for each problem of this host that has the severity Fault.
func checkNoFault(status standalone.Status) error {
	var errs []error
	for _, problem := range status.Problems {
		if problem.Severity == reason.Fault {
			errs = append(errs, errors.New(problem.String()))
		}
	}
	return errors.Join(errs...)
}

// writeNotes prints the problems of this host that have the severity Note.
func writeNotes(w io.Writer, status standalone.Status) {
	gap := "\n"
	for _, problem := range status.Problems {
		if problem.Severity == reason.Note {
			fmt.Fprintf(w, "%snote: %s\n", gap, problem)
			gap = ""
		}
	}
}
