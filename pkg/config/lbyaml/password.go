package lbyaml

import (
	"regexp"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// hiddenValue stands for a password in a message.
const hiddenValue = "(hidden)"

// inlinePassword matches a password inside a name or another value, where a missing space or a wrong indentation has put it.
var inlinePassword = regexp.MustCompile(`(?is)(pas+(?:w|or)\w*)[^\w,.?"].*?("?)$`)

// hideInlinePassword cuts a text for a message after the word password.
func hideInlinePassword(text string) string {
	return inlinePassword.ReplaceAllString(text, "$1 "+hiddenValue+"$2")
}

// isPassword reports whether a path ends with the field password, in any place and also if it is misspelt.
func isPassword(path string) bool {
	return viprequest.Similar(path[strings.LastIndex(path, ".")+1:], "password")
}

// excerptAt is excerpt for the value of a field that may be a password.
func excerptAt(path, value string) string {
	if isPassword(path) {
		return "the value"
	}
	return excerpt(value)
}

// withoutPasswordTail removes the fields that YAML makes of a password with a comma: {password: one,two}.
func (p *Problems) withoutPasswordTail(path string, object *goyaml.Node) *goyaml.Node {
	if object.Style&goyaml.FlowStyle == 0 {
		return object
	}
	out := *object
	out.Content = nil
	previous := ""
	for i := 0; i+1 < len(object.Content); i += 2 {
		key, value := object.Content[i], object.Content[i+1]
		if isPassword(previous) && yamlfile.IsNull(value) && !p.hasColonAfter(key) {
			p.AddAt(key.Line, joinPath(path, previous), "the password contains a comma. Put it in quotes")
			continue
		}
		previous = key.Value
		out.Content = append(out.Content, key, value)
	}
	return &out
}

func (p *Problems) hasColonAfter(key *goyaml.Node) bool {
	return strings.Contains(p.text[key.Line-1], key.Value+":")
}

// maxPassword is the length of the longest key of TCP MD5, in bytes (TCP_MD5SIG_MAXKEYLEN in linux/tcp.h).
const maxPassword = 80

// commentAsPassword matches a password that YAML takes for a comment.
var commentAsPassword = regexp.MustCompile(`password["']?:\s+#\S`)

// checkPassword refuses the passwords with which no session can open: those that YAML would drop, and those that are too long.
func (p *Problems) checkPassword(path string, field yamlfile.Field) {
	value := field.Value
	hasOwnTag := value.Style&goyaml.TaggedStyle != 0 && !strings.HasPrefix(value.Tag, "!!")
	isLost := yamlfile.IsNull(value) && (value.Anchor != "" || commentAsPassword.MatchString(p.text[field.Line-1]))
	if hasOwnTag || isLost {
		p.Add(path, "the password starts with !, & or #, which have a special meaning in YAML. Put it in quotes, "+
			"or remove the field if the session has no password")
	}
	if len(yamlfile.Resolve(value).Value) > maxPassword {
		p.Add(path, "the BGP password is too long. TCP MD5 allows at most %d bytes", maxPassword)
	}
}
