package model

import (
	"fmt"
	"strings"
)

// ListFew joins the first limit items and counts the rest, as in "n1, n2, n3 and 7 more".
func ListFew(items []string, limit int) string { return JoinFew(items, ", ", limit, len(items)) }

// JoinFew is like ListFew, but takes a separator and the total number of items, so items may be just the start of the
// list.
func JoinFew(items []string, separator string, limit, total int) string {
	items = items[:min(len(items), limit)]
	text := strings.Join(items, separator)
	if total <= len(items) {
		return text
	}
	return fmt.Sprintf("%s and %d more", text, total-len(items))
}
