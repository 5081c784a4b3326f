package lbyaml

import (
	"regexp"
	"strings"

	goyaml "go.yaml.in/yaml/v3"

	"github.com/fairlead/fairlead/pkg/config/viprequest"
	"github.com/fairlead/fairlead/pkg/config/yamlfile"
)

// hiddenValue replaces a password in a message.
const hiddenValue = "(hidden)"

// inlinePassword matches a password that a missing space or wrong indentation has made part of another key or value.
var inlinePassword = regexp.MustCompile(`(?is)(pas+(?:w|or)\w*)[^\w,.?"].*?("?)$`)

// hideInlinePassword replaces everything after the word "password" in a text, so that a message does not reveal one.
func hideInlinePassword(text string) string {
	return inlinePassword.ReplaceAllString(text, "$1 "+hiddenValue+"$2")
}

// isPassword reports whether the last field of a path is "password" or a misspelling of it.
func isPassword(path string) bool {
	return viprequest.Similar(path[strings.LastIndex(path, ".")+1:], "password")
}

// excerptAt is like excerpt, but does not quote the value if the field at path may be a password.
func excerptAt(path, value string) string {
	if isPassword(path) {
		return "the value"
	}
	return excerpt(value)
}

// withoutPasswordTail adds an error for an unquoted password that contains a comma, as in {password: one,two}. YAML
// parses "two", the tail of the password, as the name of another field. The function returns a copy of the mapping
// without such fields, so that no "unknown field" error reveals part of the password.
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

// maxPassword is the maximum length of a TCP MD5 key in bytes (TCP_MD5SIG_MAXKEYLEN in linux/tcp.h).
const maxPassword = 80

// commentAsPassword matches an unquoted password that starts with #, which YAML parses as a comment.
var commentAsPassword = regexp.MustCompile(`password["']?:\s+#\S`)

// checkPassword rejects a password that is too long, or that YAML would parse as a tag, an anchor or a comment.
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
