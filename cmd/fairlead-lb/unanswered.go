package main

import (
	"errors"
	"fmt"

	"github.com/fairlead/fairlead/pkg/standalone"
)

// checkAllAnswered returns an error for each VIP whose connections get no answer on this host.
func checkAllAnswered(status standalone.Status) error {
	var errs []error
	for _, vip := range status.VIPs {
		if vip.Unanswered != "" {
			errs = append(errs, fmt.Errorf("%s: %s", vip.Address, vip.Unanswered))
		}
	}
	return errors.Join(errs...)
}
