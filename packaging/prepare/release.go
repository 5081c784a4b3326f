package main

import (
	"fmt"
	"math"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// release is a version and the addresses at which it is published.
type release struct {
	module  string // has the repository's own capitalization, which Go and the signer's certificate need
	image   string // without a tag
	version string // without the leading v
}

var (
	// The name must be valid both on GitHub and in the address of an image.
	repositoryPattern = regexp.MustCompile(`^[A-Za-z0-9]+(-[A-Za-z0-9]+)*/[A-Za-z0-9]+(([._]|-+)[A-Za-z0-9]+)*$`)
	versionPattern    = regexp.MustCompile(`^(0|[1-9]\d{0,8})\.(0|[1-9]\d{0,8})\.(0|[1-9]\d{0,8})(?:-rc\.([1-9]\d{0,8}))?$`)
)

// newRelease checks the user's input. The repository may also be given as its URL.
func newRelease(repository, version string) (release, error) {
	name := strings.TrimPrefix(strings.TrimPrefix(repository, "https://"), "github.com/")
	name = strings.TrimSuffix(strings.TrimSuffix(name, "/"), ".git")
	if !repositoryPattern.MatchString(name) {
		return release{}, fmt.Errorf("REPOSITORY %q is invalid. Use the owner and name of a GitHub repository, such as example/fairlead", repository)
	}
	r := release{module: "github.com/" + name, image: "ghcr.io/" + strings.ToLower(name), version: strings.TrimPrefix(version, "v")}
	if !versionPattern.MatchString(r.version) {
		return release{}, fmt.Errorf("VERSION %q is invalid. Use a version such as v0.1.0, or v0.1.0-rc.1 for a release candidate", version)
	}
	if major := numbers(r.version)[0]; major > 1 {
		return release{}, fmt.Errorf("VERSION %q is not supported, because Go would need a module path that ends with /v%d", version, major)
	}
	return r, nil
}

func (r release) tag() string { return "v" + r.version }

// chart returns the address to which release.yml pushes the chart.
func (r release) chart() string { return path.Dir(r.image) + "/charts/fairlead" }

// isOlder reports whether version a comes before version b. Both must match versionPattern.
func isOlder(a, b string) bool { return slices.Compare(numbers(a), numbers(b)) < 0 }

// numbers returns the parts of a version. A final release counts as its own last candidate.
func numbers(version string) (parts []int) {
	for _, text := range versionPattern.FindStringSubmatch(version)[1:] {
		number, err := strconv.Atoi(text)
		if err != nil {
			number = math.MaxInt
		}
		parts = append(parts, number)
	}
	return parts
}
