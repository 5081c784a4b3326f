package yamlfile

import (
	"bytes"
	"encoding/json"
	"fmt"

	goyaml "go.yaml.in/yaml/v3"
)

// eachJSON calls use for each value in a stream of concatenated JSON values, as printed by jq or by several kubectl
// commands. The YAML parser would need --- between the values. If data is not such a stream, eachJSON returns false
// without calling use.
func eachJSON(data []byte, use func(*goyaml.Node) error) (isJSON bool, err error) {
	values := 0
	decoder := json.NewDecoder(bytes.NewReader(data))
	for ; ; values++ {
		rest := bytes.TrimLeft(data[decoder.InputOffset():], " \t\n")
		if len(rest) == 0 {
			break
		}
		if rest[0] != '{' && rest[0] != '[' {
			return false, nil
		}
		if err := decoder.Decode(&json.RawMessage{}); err != nil && values == 0 {
			return false, nil //nolint:nilerr // YAML has braces, too
		} else if err != nil {
			// Do not include the decoder's error, because it quotes the input, which may be a password.
			return true, &Error{1 + bytes.Count(data[:len(data)-len(rest)], []byte("\n")),
				"the value that starts on this line is not valid JSON. Check its quotes, commas and brackets"}
		}
	}

	s := &jsonStream{Decoder: json.NewDecoder(bytes.NewReader(data)), data: data, line: 1}
	s.UseNumber()
	for range values {
		node, err := s.value()
		if err == nil {
			err = use(node)
		}
		if err != nil {
			return true, err
		}
	}
	return true, nil
}

// jsonStream converts JSON that has already been validated to YAML nodes with line numbers.
type jsonStream struct {
	*json.Decoder
	data []byte
	// line is the number of the line at offset.
	line   int
	offset int64
}

// value returns the next JSON value as the node that the YAML parser would produce for it.
func (s *jsonStream) value() (*goyaml.Node, error) {
	token, err := s.Token()
	if err != nil {
		return nil, err
	}

	s.line += bytes.Count(s.data[s.offset:s.InputOffset()], []byte("\n"))
	s.offset = s.InputOffset()
	node := &goyaml.Node{Kind: goyaml.ScalarNode, Line: s.line}

	switch token := token.(type) {
	case nil:
		node.Value = "null"
	case string:
		node.Value = token
		node.Tag = "!!str"
		node.Style = goyaml.DoubleQuotedStyle
	case json.Delim:
		node.Kind = goyaml.SequenceNode
		if token == '{' {
			node.Kind = goyaml.MappingNode
		}
		for s.More() {
			part, err := s.value()
			if err != nil {
				return nil, err
			}
			node.Content = append(node.Content, part)
		}
		_, err = s.Token() // the closing bracket
	default:
		node.Value = fmt.Sprint(token)
	}
	return node, err
}
