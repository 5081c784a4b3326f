package main

import (
	_ "embed" // needed for the embedded manifest and systemd units
	"errors"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/version"
)

// staticPod is the manifest that runs fairlead-lb on control plane nodes before the cluster exists.
//
//go:embed pod.yaml
var staticPod string

// unit is the systemd unit that runs fairlead-lb on hosts without a container runtime.
//
//go:embed fairlead-lb.service
var unit string

// relayUnit is the systemd unit that runs the PROXY protocol relay.
//
//go:embed fairlead-relay.service
var relayUnit string

// placeholder is the image name in staticPod, which the manifest command replaces with the value of --image.
const placeholder = "registry.invalid/fairlead:devel"

const manifestLong = `Print the manifest of a static pod that runs fairlead-lb on a control plane
node.`

const manifestExample = `  fairlead-lb manifest --image registry.example.com/fairlead:TAG \
    > /etc/kubernetes/manifests/fairlead-lb.yaml`

func manifestCommand() *cobra.Command {
	var image string
	command := &cobra.Command{
		Use:     "manifest",
		Short:   "Print a static pod manifest for control plane nodes",
		Long:    manifestLong,
		Example: manifestExample,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if image == "" {
				return errors.New("--image is required. Set it to the Fairlead image that the nodes pull, for example " +
					"REGISTRY/fairlead:" + version.String())
			}
			_, err := io.WriteString(cmd.OutOrStdout(), strings.ReplaceAll(staticPod, placeholder, image))
			return err
		},
	}

	command.Flags().StringVar(&image, "image", "", "Fairlead container image (required)")
	return command
}

const unitLong = `Print a systemd unit that runs /usr/local/bin/fairlead-lb without a container.
The deb and rpm packages already contain their units.`

const unitExample = `  fairlead-lb unit > /etc/systemd/system/fairlead-lb.service
  systemctl enable --now fairlead-lb`

func unitCommand() *cobra.Command {
	var ofRelay bool
	command := &cobra.Command{
		Use:     "unit",
		Short:   "Print a systemd unit",
		Long:    unitLong,
		Example: unitExample,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text := unit
			if ofRelay {
				text = relayUnit
			}
			_, err := io.WriteString(cmd.OutOrStdout(), text)
			return err
		},
	}

	command.Flags().BoolVar(&ofRelay, "relay", false, "print the unit for the PROXY protocol relay instead. "+
		"Save it as /etc/systemd/system/fairlead-relay.service")
	return command
}
