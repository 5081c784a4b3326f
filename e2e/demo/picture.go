package main

import (
	"fmt"
	"html"
	"os"
	"strings"
	"unicode/utf8"
)

// Sizes of a picture, in pixels. Every browser has a font whose signs are 0.6 times as wide as high
// or narrower.
const (
	fontSize   = 13
	charWidth  = 7.8
	lineHeight = 18
	margin     = 16
)

// writePicture writes lines of a terminal as an SVG file. The picture has a background of its own,
// so people can read it on dark and on light pages.
func writePicture(path string, lines []string) error {
	widest := 0
	for _, line := range lines {
		widest = max(widest, utf8.RuneCountInString(line))
	}
	width, height := float64(widest)*charWidth+2*margin, len(lines)*lineHeight+2*margin
	var out strings.Builder
	fmt.Fprintf(&out, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %d" width="%.0f" `+
		`font-family="ui-monospace,SFMono-Regular,Menlo,Consolas,monospace" font-size="%d">`+"\n",
		width, height, width, fontSize)
	out.WriteString(`<style>text{fill:#d1d5db;white-space:pre}.typed{fill:#fff;font-weight:bold}` +
		`.up{fill:#4ade80}.down{fill:#f87171}</style>` + "\n")
	fmt.Fprintf(&out, `<rect width="100%%" height="100%%" rx="8" fill="#111827"/>`+"\n")
	for i, line := range lines {
		fmt.Fprintf(&out, `<text x="%d" y="%d" xml:space="preserve">%s</text>`+"\n",
			margin, margin+lineHeight*i+fontSize, paint(line))
	}
	out.WriteString("</svg>\n")
	if err := os.WriteFile(path, []byte(out.String()), 0o644); err != nil {
		return fmt.Errorf("write the picture: %w", err)
	}
	return nil
}

// paint gives commands and the signs of a timeline their colors.
func paint(line string) string {
	text := html.EscapeString(line)
	if strings.HasPrefix(strings.TrimSpace(line), "$ ") {
		return `<tspan class="typed">` + text + `</tspan>`
	}
	if !strings.Contains(line, answeredSign) {
		return text
	}
	var out strings.Builder
	class := ""
	for _, r := range text {
		next := map[string]string{answeredSign: "up", mixedSign: "down", silentSign: "down"}[string(r)]
		if next != class && class != "" {
			out.WriteString("</tspan>")
		}
		if next != class && next != "" {
			fmt.Fprintf(&out, `<tspan class="%s">`, next)
		}
		class = next
		out.WriteRune(r)
	}
	if class != "" {
		out.WriteString("</tspan>")
	}
	return out.String()
}
