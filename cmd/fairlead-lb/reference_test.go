package main

import (
	"testing"

	"github.com/fairlead/fairlead/cmd/internal/reference"
)

func TestReferenceHasAllFlags(t *testing.T) { reference.CheckProgram(t, command()) }
