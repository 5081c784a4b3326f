package main

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/fairlead/fairlead/pkg/config/keepalived"
	"github.com/fairlead/fairlead/pkg/config/lbyaml"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

const convertLong = `Convert the keepalived.conf files of one or more hosts, or an alive.yaml, and
print the resulting lb.yaml.

Pass one keepalived.conf for each host. The command does not run any script or
change any file. Omitted settings are listed on standard error. If a setting
needs a decision from you, the command reports its file and line, prints
everything else, and exits with status 1.`

const convertExample = `  # Convert the files of two keepalived hosts
  fairlead-lb convert lb1/keepalived.conf lb2/keepalived.conf \
    --hosts 192.0.2.1,192.0.2.2 > lb.yaml

  # Convert an alive.yaml
  fairlead-lb convert alive.yaml > lb.yaml`

func convertCommand() *cobra.Command {
	var hosts, configIDs []string
	command := &cobra.Command{
		Use:     "convert FILE...",
		Short:   "Convert keepalived.conf files or an alive.yaml to lb.yaml",
		Long:    convertLong,
		Example: convertExample,
		RunE: func(cmd *cobra.Command, paths []string) error {
			files, err := readFilesToConvert(paths, configIDs)
			if err != nil {
				return err
			}

			i := slices.IndexFunc(files, isYAML)
			if i < 0 {
				return convertKeepalived(cmd, files, hosts)
			}
			if len(files) > 1 || len(hosts) > 0 || len(configIDs) > 0 {
				return fmt.Errorf("%s does not look like a keepalived.conf. To convert an alive.yaml, pass it as the only file, without "+
					"--hosts or --config-ids", files[i].Path)
			}
			return convertAlive(cmd, files[0])
		},
	}

	command.Flags().StringSliceVar(&hosts, "hosts", nil,
		"IP address of each host, in the same order as the files. Required unless the files contain unicast addresses")
	command.Flags().StringSliceVar(&configIDs, "config-ids", nil,
		"hostname or keepalived --config-id for each file. Required if lines start with @")
	return command
}

func readFilesToConvert(paths, configIDs []string) ([]keepalived.File, error) {
	if len(paths) == 0 {
		return nil, errors.New("no file to convert. Specify the keepalived.conf of each host, or an alive.yaml")
	}
	if len(configIDs) > 0 && len(configIDs) != len(paths) {
		return nil, fmt.Errorf("--config-ids has %d names, but there are %d files. "+
			"Specify one file for each host, and repeat the path if hosts share a file",
			len(configIDs), len(paths))
	}

	files := make([]keepalived.File, len(paths))
	for i, path := range paths {
		text, err := readWithinLimit(path)
		if err != nil {
			return nil, fmt.Errorf("cannot read the file to convert: %w", err)
		}
		files[i] = keepalived.File{Path: path, Text: text}
	}
	for i, id := range configIDs {
		files[i].ConfigID = id
	}
	return files, nil
}

func readWithinLimit(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // the file is only read, so an error from Close loses no data
	return lbyaml.FileLimit.Load(file)
}

// keepalivedPattern matches a line that begins a block of keepalived.conf, or includes one.
var keepalivedPattern = regexp.MustCompile(`(?m)^\s*(global_defs|vrrp_instance|virtual_server|include[rmwba]?)[\s{]`)

// isYAML reports whether a file is YAML rather than a keepalived.conf. It looks at the content as well as the
// extension, because a file that comes from a pipe has no extension.
func isYAML(file keepalived.File) bool {
	if keepalived.IsAlive(file.Text) {
		return true
	}
	extension := filepath.Ext(file.Path)
	if extension == ".yaml" || extension == ".yml" {
		return true
	}
	return extension != ".conf" && !keepalivedPattern.Match(yamlfile.ToUTF8(file.Text))
}

func convertAlive(cmd *cobra.Command, file keepalived.File) error {
	converted, notes, err := keepalived.Alive(filepath.Base(file.Path), file.Text)
	if err != nil {
		return err
	}
	return printConverted(cmd, converted, notes)
}

func convertKeepalived(cmd *cobra.Command, files []keepalived.File, hosts []string) error {
	input := keepalived.Input{Files: files, Includes: localFiles{}}
	for _, host := range hosts {
		addr, err := netip.ParseAddr(strings.TrimSpace(host))
		if err != nil {
			return fmt.Errorf("--hosts: %q is not an IP address. Use a list such as 192.0.2.1,192.0.2.2", host)
		}
		if slices.Contains(input.Hosts, addr) {
			return fmt.Errorf("--hosts: %s is listed twice. Remove the duplicate", addr)
		}
		input.Hosts = append(input.Hosts, addr)
	}

	result, err := keepalived.Convert(input)
	if err != nil {
		return err
	}
	if err := printConverted(cmd, result.YAML, result.Notes); err != nil {
		return err
	}

	if len(result.Problems) > 0 {
		return fmt.Errorf("the following settings were not converted. "+
			"Resolve them before you use the output:\n%s", strings.Join(result.Problems, "\n"))
	}
	return nil
}

func printConverted(cmd *cobra.Command, converted []byte, notes []string) error {
	for _, note := range notes {
		fmt.Fprintln(cmd.ErrOrStderr(), note)
	}
	_, err := cmd.OutOrStdout().Write(converted)
	return err
}

// localFiles resolves the include statements of keepalived.conf against the local file system.
type localFiles struct{}

func (localFiles) Glob(pattern string) ([]string, error) { return filepath.Glob(pattern) }
func (localFiles) Stat(path string) (fs.FileInfo, error) { return os.Stat(path) }
func (localFiles) Open(path string) (fs.File, error)     { return os.Open(path) }
