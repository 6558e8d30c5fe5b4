package acts

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"html"
	"net/http"
	"strings"
	"unicode/utf8"
)

const (
	previewTitleLength = 70  // characters; search engines and chat apps truncate longer titles
	previewTextLength  = 200 // characters
	previewWidth       = 1280
)

// servePreview serves the web page with the metadata that other sites use to preview a link to an
// act.
func (s *Service) servePreview(w http.ResponseWriter, r *http.Request) {
	id, ok := pathID(w, r)
	if !ok {
		return
	}

	page := s.assets["index.html"]
	a, err := s.store.actSummary(r.Context(), id, previewTextLength+1)
	w.Header().Set("Content-Type", page.contentType)
	w.Header().Set("Cache-Control", "no-cache")
	switch {
	case errors.Is(err, errNotFound): // the page itself displays the error
		w.WriteHeader(http.StatusNotFound)
		w.Write(page.body)
	case err != nil:
		s.handleError(w, r, err)
	default:
		a.ID = id
		w.Write(replaceHead(page.body, previewHead(a, requestOrigin(r))))
	}
}

// previewHead returns the title and Open Graph tags (https://ogp.me) for an act.
func previewHead(a act, origin string) string {
	if origin == "null" {
		origin = "" // fall back to relative URLs
	}

	title := "A good deed, seen by " + truncateText(a.Username, previewTitleLength)
	text := truncateText(strings.Join(strings.Fields(a.Caption), " "), previewTextLength)
	text = cmp.Or(text, title)

	address := fmt.Sprintf("%s/acts/%d", origin, a.ID)
	var b strings.Builder
	fmt.Fprintf(&b, "<title>%s · SelfieLessActs</title>\n", html.EscapeString(truncateText(text, previewTitleLength)))

	meta := func(key, name, content string) {
		fmt.Fprintf(&b, "<meta %s=\"%s\" content=\"%s\">\n", key, name, html.EscapeString(content))
	}
	meta("name", "description", text)
	meta("property", "og:site_name", "SelfieLessActs")
	meta("property", "og:type", "article")
	meta("property", "og:title", title)
	meta("property", "og:description", text)
	meta("property", "og:url", address)

	if a.Photo.Type != "" {
		meta("property", "og:image", fmt.Sprintf("%s/api/v1/acts/%d/image?w=%d", origin, a.ID, previewWidth))
		meta("name", "twitter:card", "summary_large_image")
	}

	return b.String()
}

// truncateText shortens text to at most maxRunes characters, ending in an ellipsis.
func truncateText(text string, maxRunes int) string {
	if utf8.RuneCountInString(text) <= maxRunes {
		return text
	}
	return strings.TrimSpace(string([]rune(text)[:maxRunes-1])) + "…"
}

// replaceHead replaces the title and description of a page with head.
func replaceHead(page []byte, head string) []byte {
	for _, delimiters := range [][2]string{{"<title>", "</title>"}, {`<meta name="description"`, ">"}} {
		if before, rest, ok := bytes.Cut(page, []byte(delimiters[0])); ok {
			_, after, _ := bytes.Cut(rest, []byte(delimiters[1]))
			page = bytes.Join([][]byte{before, after}, nil)
		}
	}
	return bytes.Replace(page, []byte("</head>"), []byte(head+"</head>"), 1)
}
