package model

import (
	"fmt"
	"strings"
)

// ListFew names the first items and counts the others, as in "n1, n2, n3 and 7 more".
func ListFew(items []string, limit int) string { return JoinFew(items, ", ", limit, len(items)) }

// JoinFew is like ListFew with another separator, or for the start of a list that has total items.
func JoinFew(items []string, separator string, limit, total int) string {
	items = items[:min(len(items), limit)]
	text := strings.Join(items, separator)
	if total <= len(items) {
		return text
	}
	return fmt.Sprintf("%s and %d more", text, total-len(items))
}
