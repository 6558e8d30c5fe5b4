package acts

import (
	"bytes"
	"errors"
	"fmt"
	"html"
	"net/http"
	"strings"
	"unicode/utf8"
)

const (
	previewTitleLength = 70  // letters, after which search engines and chats cut
	previewTextLength  = 200 // letters
	previewWidth       = 1280
)

// servePreview answers with the page, and with what other sites show of a link to an act.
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
	case errors.Is(err, errNotFound): // the page says so
		w.WriteHeader(http.StatusNotFound)
		w.Write(page.body)
	case err != nil:
		s.handleError(w, r, err)
	default:
		a.ID = id
		w.Write(replaceHead(page.body, previewHead(a, requestOrigin(r))))
	}
}

// previewHead a page that shows an act: its title and what Open Graph has (https://ogp.me).
func previewHead(a act, origin string) string {
	if origin == "null" {
		origin = "" // paths have to do
	}
	title := "A good deed, seen by " + truncateText(a.Username, previewTitleLength)
	text := truncateText(strings.Join(strings.Fields(a.Caption), " "), previewTextLength)
	if text == "" {
		text = title
	}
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

// truncateText leaves the first letters of a text.
func truncateText(text string, maxRunes int) string {
	if utf8.RuneCountInString(text) <= maxRunes {
		return text
	}
	return strings.TrimSpace(string([]rune(text)[:maxRunes-1])) + "…"
}

// replaceHead puts title and description into a page, in the place of its own.
func replaceHead(page []byte, head string) []byte {
	for _, own := range [][2]string{{"<title>", "</title>"}, {`<meta name="description"`, ">"}} {
		if before, rest, ok := bytes.Cut(page, []byte(own[0])); ok {
			_, after, _ := bytes.Cut(rest, []byte(own[1]))
			page = bytes.Join([][]byte{before, after}, nil)
		}
	}
	return bytes.Replace(page, []byte("</head>"), []byte(head+"</head>"), 1)
}
