package version

import (
	"regexp"
	"strings"
)

const repository = "https://github.com/fairlead/fairlead"

var tagged = regexp.MustCompile(`^v\d+\.\d+\.\d+(-rc\.\d+)?$`)

// LinkDocs replaces the paths of manual pages in a message with their URLs if this program is a release, because its users have
// no clone. Other builds keep the paths, because their commit may not be published.
func LinkDocs(message string) string {
	return linkDocs(message, String())
}

func linkDocs(message, version string) string {
	if !tagged.MatchString(version) {
		return message
	}
	return strings.ReplaceAll(message, "docs/", repository+"/blob/"+version+"/docs/")
}
