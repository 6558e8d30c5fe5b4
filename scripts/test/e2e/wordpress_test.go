package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

var wordPressPackages = []string{
	"wordpress", "wordpress-theme-twentytwentythree", "apache2", "libapache2-mod-php", "mariadb-server",
}

// TestWordPress runs Debian's WordPress and MariaDB twice, from the same Compose file, on three
// nodes with separate volume directories. Each site keeps its post and its upload when the node of
// a database is drained.
func TestWordPress(t *testing.T) {
	if os.Getenv("WORDPRESS") == "" {
		testutil.NotApplicable(t, "takes several minutes: run make test-wordpress")
	}
	runParallel(t)
	image := applicationsImage(t, wordPressPackages...)()
	c := newVolumeCluster(t, 3, image)
	// The second site publishes a port that a container of the first one has by then.
	sites := []*wordPressSite{startWordPress(c, "blog", "8080"), startWordPress(c, "shop", "8001", "--separate")}
	for _, site := range sites {
		site.install()
		site.publish()
	}
	for _, site := range sites {
		site.verify(c.Nodes...)
	}
	for _, service := range []string{"db", "wordpress", "shop-db"} {
		if spec := c.ctl("get", service); strings.Contains(spec, "-db-pass") {
			t.Errorf("orchctl get %s shows the password:\n%s", service, spec)
		}
	}

	drained := c.owner("db-data")
	c.ctl("drain", drained.ID)
	c.awaitHealthy("db", 1, c.others(drained)...)
	for _, site := range sites {
		site.verify(c.Nodes...)
	}
	c.ctl("status", "--check")
}

type wordPressSite struct {
	*cluster
	name, port string
	browser    *http.Client
	upload     []byte
	uploadPath string
}

func startWordPress(c *cluster, name, port string, flags ...string) *wordPressSite {
	c.t.Helper()
	dir := filepath.Join(c.t.TempDir(), name)
	c.must(os.CopyFS(dir, os.DirFS("testdata/wordpress")))
	c.must(os.WriteFile(filepath.Join(dir, ".env"), fmt.Appendf(nil, "IMAGE=%s\nWEB_PORT=%s\nDB_PASS=%s-db-pass\n", c.image, port, name), 0o600))
	c.t.Cleanup(func() { removeBuiltImages(name+"-db", name+"-wordpress") })
	out, err := c.via.Ctl(c.ctx, append([]string{"apply", "-f", filepath.Join(dir, "compose.yaml"), "--yes", "--wait", "6m"}, flags...)...)
	c.must(err)
	c.t.Log(out)
	cookies, err := cookiejar.New(nil)
	c.must(err)
	return &wordPressSite{cluster: c, name: name, port: port, browser: &http.Client{Jar: cookies, Timeout: 2 * time.Minute}}
}

// request sends a GET, or a POST if there is a body. headers are pairs of name and value.
func (s *wordPressSite) request(n *testcluster.Node, path string, body []byte, headers ...string) ([]byte, error) {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	req, err := http.NewRequestWithContext(s.ctx, method, "http://"+n.IP+":"+s.port+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := s.browser.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	response, err := io.ReadAll(resp.Body)
	if resp.StatusCode >= http.StatusMultipleChoices {
		return nil, fmt.Errorf("%s %s: %s: %.500s", method, req.URL, resp.Status, response)
	}
	return response, err
}

func (s *wordPressSite) mustRequest(path string, body []byte, headers ...string) []byte {
	s.t.Helper()
	response, err := s.request(s.via, path, body, headers...)
	s.must(err)
	return response
}

func (s *wordPressSite) install() {
	s.t.Helper()
	s.await(s.name+" offers its installation", func() error {
		_, err := s.request(s.via, "/wp-admin/install.php", nil)
		return err
	})
	password := rand.Text()
	form := url.Values{"weblog_title": {s.name}, "user_name": {"admin"}, "admin_password": {password}, "admin_password2": {password},
		"admin_email": {"admin@example.com"}}
	if page := s.mustRequest("/wp-admin/install.php?step=2", []byte(form.Encode())); !bytes.Contains(page, []byte("Success!")) {
		s.t.Fatalf("installation of %s:\n%s", s.name, page)
	}
	s.mustRequest("/wp-login.php", []byte(url.Values{"log": {"admin"}, "pwd": {password}, "redirect_to": {"/"}}.Encode()))
}

// publish writes a post and uploads 30 MB.
func (s *wordPressSite) publish() {
	s.t.Helper()
	nonce := string(s.mustRequest("/wp-admin/admin-ajax.php?action=rest-nonce", nil))
	post := url.Values{"title": {"Written on " + s.name}, "status": {"publish"}}
	s.mustRequest("/?rest_route=/wp/v2/posts", []byte(post.Encode()), "X-WP-Nonce", nonce)

	s.upload = bytes.Repeat([]byte(rand.Text()+"\n"), 30<<20/27)
	var media struct {
		URL string `json:"source_url"`
	}
	s.must(json.Unmarshal(s.mustRequest("/?rest_route=/wp/v2/media", s.upload, "X-WP-Nonce", nonce,
		"Content-Type", "text/plain", "Content-Disposition", "attachment; filename=notes.txt"), &media))
	location, err := url.Parse(media.URL)
	s.must(err)
	s.uploadPath = location.Path
}

// verify checks that each node serves the site's own post, no other site's, and its upload.
func (s *wordPressSite) verify(nodes ...*testcluster.Node) {
	s.t.Helper()
	for _, n := range nodes {
		var posts []byte
		s.await(s.name+" responds through "+n.ID, func() (err error) {
			posts, err = s.request(n, "/?rest_route=/wp/v2/posts&_fields=title", nil)
			return err
		})
		if !bytes.Contains(posts, []byte("Written on "+s.name)) || bytes.Count(posts, []byte("Written on")) != 1 {
			s.t.Errorf("posts of %s through %s = %s, want only its own", s.name, n.ID, posts)
		}
		if got, err := s.request(n, s.uploadPath, nil); err != nil || !bytes.Equal(got, s.upload) {
			s.t.Errorf("upload of %s through %s = %d bytes, %v; want the %d that were sent", s.name, n.ID, len(got), err, len(s.upload))
		}
	}
}
