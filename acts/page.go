package acts

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
)

//go:embed page
var pageFiles embed.FS

// staticAsset is one file of the web page. Browsers revalidate it on every use, because containers
// of two versions may respond during a rolling update.
type staticAsset struct {
	body        []byte
	contentType string
	etag        string
}

// loadAssets reads the embedded files of the web page.
func loadAssets() map[string]staticAsset {
	assets := map[string]staticAsset{}
	files, err := fs.ReadDir(pageFiles, "page")
	if err != nil {
		panic(err) // unreachable: the build fails without the directory
	}

	types := map[string]string{
		".js":    "text/javascript; charset=utf-8",
		".css":   "text/css; charset=utf-8",
		".html":  "text/html; charset=utf-8",
		".svg":   "image/svg+xml",
		".woff2": "font/woff2",
		".txt":   "text/plain; charset=utf-8",
	}

	for _, f := range files {
		b, err := fs.ReadFile(pageFiles, "page/"+f.Name())
		if err != nil {
			panic(err)
		}

		t := types[path.Ext(f.Name())]
		if t == "" {
			t = mime.TypeByExtension(path.Ext(f.Name()))
		}

		sum := sha256.Sum256(b)
		assets[f.Name()] = staticAsset{b, t, `"` + hex.EncodeToString(sum[:8]) + `"`}
	}

	return assets
}

// addPageRoutes registers the routes of the web page.
func (s *Service) addPageRoutes(m *mux) {
	s.assets = loadAssets()
	m.handle("GET", "/", func(w http.ResponseWriter, r *http.Request) { s.serveAsset(w, r, "index.html") })
	m.handle("GET", "/acts/{actId}", s.servePreview)
	m.handle("GET", "/assets/{file}", func(w http.ResponseWriter, r *http.Request) { s.serveAsset(w, r, r.PathValue("file")) })
}

// notFound serves an HTML page to browsers, and JSON to other clients and for paths under /api/.
func (s *Service) notFound(w http.ResponseWriter, r *http.Request) {
	page, hasPage := s.assets["not-found.html"]
	w.Header().Add("Vary", "Accept")
	if !hasPage || strings.HasPrefix(r.URL.Path, "/api/") || !strings.Contains(r.Header.Get("Accept"), "text/html") {
		writeError(w, http.StatusNotFound, "no such path: %s", r.URL.Path)
		return
	}
	w.Header().Set("Content-Type", page.contentType)
	w.WriteHeader(http.StatusNotFound)
	w.Write(page.body)
}

func (s *Service) serveAsset(w http.ResponseWriter, r *http.Request, name string) {
	a, ok := s.assets[name]
	if !ok {
		s.notFound(w, r)
		return
	}
	h := w.Header()
	h.Set("Content-Type", a.contentType)
	h.Set("ETag", a.etag)
	h.Set("Cache-Control", "no-cache")
	serveContent(w, r, bytes.NewReader(a.body))
}
