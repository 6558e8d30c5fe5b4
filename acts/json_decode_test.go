package acts

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v3"

	"orch/scripts/testkit/testutil"
)

func TestIgnoredJSONIsNotAllocated(t *testing.T) {
	const size = 14 << 20
	full := func(begin, part, end string) []byte {
		return []byte(begin + strings.Repeat(part, size/len(part)) + end)
	}
	for _, x := range []struct {
		what string
		body []byte
		read func(body []byte)
	}{
		{"many elements", full("[{}", ",{}", "]"), func(b []byte) { parseSingleElement(b, `["NAME"]`) }},
		{"one element of many", full("[[1", ",1", "]]"), func(b []byte) { parseSingleElement(b, `["NAME"]`) }},
		{"many fields", full(`{"a":1`, `,"a":1`, "}"), func(b []byte) { parseObject(b, wantUser, ignoreUnknown, "b") }},
		{"an act with a huge actId array", full(`{"actId":[1`, ",1", "]}"), func(b []byte) { parseAct(b, maxPhoto) }},
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		x.read(x.body)
		runtime.ReadMemStats(&after)
		if n := after.TotalAlloc - before.TotalAlloc; n > 1<<20 {
			t.Errorf("%s: allocated %d bytes for a body of %d, want at most 1 MiB", x.what, n, size)
		}
	}
}

// goInternalsRE matches Go implementation details, which must not reach clients.
var goInternalsRE = regexp.MustCompile(`(?i)cannot unmarshal|go value|struct|json\.|jsontext|jsonv2|int64|strconv|base64:|runtime|\*acts|nil\b`)

// TestErrorMessagesAreActionable checks that errors say what was expected, without Go
// implementation details.
func TestErrorMessagesAreActionable(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	seedUserAndCategory(t, url)
	post := func(path, body string) {
		t.Helper()
		status, response, _ := doRequest(t, url, "POST", path, body)
		actionable := slices.ContainsFunc([]string{"expected ", "choose", "use the", "must not", "there is no"}, func(advice string) bool { return strings.Contains(response, advice) })
		if status != 400 || goInternalsRE.MatchString(response) || !actionable {
			t.Errorf("%s %.60s: %d %s", path, body, status, response)
		}
	}
	values := []string{
		`7`, `"x"`, `""`, `null`, `true`, `{}`, `[]`, `[1]`, `["x"]`, `-1`, `1.5`, `1e400`, `"\u0000"`, `"\ud800"`, `{`, `"`, `]`,
		`nul`, ``,
	}
	for _, v := range values {
		for _, path := range []string{"/api/v1/users", "/api/v1/categories", "/api/v1/acts/upvote", "/api/v1/acts"} {
			if path != "/api/v1/categories" || v != `["x"]` { // that would be a valid category
				post(path, v)
			}
			if v != `"` { // [","] would be a valid category
				post(path, "["+v+","+v+"]")
			}
		}
		post("/api/v1/users", `{"username":`+v+`}`)
		post("/api/v1/users", `{"username":"x","password":`+v+`}`)
		for _, field := range []string{"actId", "username", "timestamp", "categoryName", "imgB64", "upvotes", "caption", "other"} {
			if field == "caption" && strings.HasPrefix(v, `"`) && len(v) > 1 || field == "actId" && v == "7" ||
				field == "imgB64" && v == `""` {
				continue // these values are valid
			}
			body := actJSON(3, map[string]any{field: "PLACE"})
			post("/api/v1/acts", strings.Replace(body, `"PLACE"`, v, 1))
		}
	}
}

// TestOversizedBodiesAreRejected checks for 413, with and without a Content-Length.
func TestOversizedBodiesAreRejected(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	body := bytes.Repeat([]byte(" "), int(maxBodyForPhoto(maxPhoto))+1)
	for _, path := range []string{"/api/v1/users", "/api/v1/categories", "/api/v1/acts", "/api/v1/acts/upvote"} {
		for name, r := range map[string]io.Reader{
			"with its length": bytes.NewReader(body),
			"in chunks":       struct{ io.Reader }{bytes.NewReader(body)},
		} {
			resp, err := http.Post(url+path, "application/json", r)
			if err != nil {
				t.Fatalf("%s %s: %v", path, name, err)
			}
			response, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if resp.StatusCode != 413 ||
				!strings.Contains(string(response), fmt.Sprintf(`"message":"body: larger than %d bytes`, maxBodyForPhoto(maxPhoto))) ||
				resp.Header.Get("Content-Type") != "application/json" {
				t.Errorf("%s %s: %s %s", path, name, resp.Status, response)
			}
		}
	}
	seedUserAndCategory(t, url)
	for size, want := range map[int]int{maxPhoto: 201, maxPhoto + 1: 413} {
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(size, map[string]any{"imgB64": base64.StdEncoding.EncodeToString(make([]byte, size))})); status != want {
			t.Errorf("a photo of %d bytes: %d %s", size, status, response)
		}
	}
}

// TestPhotoWithEscapedSlashesFits uploads the largest photo with every / escaped as \/, as PHP
// does, and reads it back.
func TestPhotoWithEscapedSlashesFits(t *testing.T) {
	const limit = 4 // MiB; from 3 MiB, the escapes exceed the 64 KiB allowed for other fields
	url := startServer(t, newTestService(t, Config{Data: t.TempDir(), MaxPhoto: limit})).URL
	seedUserAndCategory(t, url)
	body := actWithRandomPhoto(7, limit<<20)
	escaped := strings.ReplaceAll(body, "/", `\/`)
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", escaped); status != 201 {
		t.Fatalf("photo of %d bytes in %d bytes of JSON: %d %s; want 201", limit<<20, len(escaped), status, response)
	}
	resp, err := http.Get(url + "/api/v1/acts/7/image")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, err := io.ReadAll(resp.Body); err != nil || !bytes.Equal(got, randomBytes(7, limit<<20)) {
		t.Errorf("read %d of %d bytes, error %v; want the same content", len(got), limit<<20, err)
	}
}

// TestLargestBodyFitsProxyLimit checks the default photo limit against max_body in
// deploy/acts.yaml.
func TestLargestBodyFitsProxyLimit(t *testing.T) {
	b, err := os.ReadFile("../deploy/acts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	var spec struct {
		MaxBody int64 `yaml:"max_body"`
	}
	if err := yaml.Unmarshal(b, &spec); err != nil || maxBodyForPhoto(maxPhoto) > spec.MaxBody {
		t.Errorf("largest body = %d bytes, max_body = %d, error %v; want the body to fit", maxBodyForPhoto(maxPhoto), spec.MaxBody, err)
	}
}

func TestLargestBodyFitsDecodeBudget(t *testing.T) {
	if s := newTestService(t, Config{Data: t.TempDir(), MaxPhoto: maxPhotoLimit}); !s.decodeBudget.TryAcquire(decodingCost * s.maxBody) {
		t.Errorf("a body of %d bytes would wait for the budget forever", s.maxBody)
	}
}

// TestLongTextsStayUnderMemoryLimit lists twenty captions of nearly the maximum body size to four
// clients at once, within the memory of one container.
func TestLongTextsStayUnderMemoryLimit(t *testing.T) {
	testutil.SlowTier(t)
	t.Parallel()
	const acts, size, readers = 20, 13 << 20, 4
	p := startProcess(t, actsBinary(t), []string{fmt.Sprintf("GOMEMLIMIT=%d", 256<<20*6/10)}, "--data", t.TempDir())
	seedUserAndCategory(t, p.url)
	body := actJSON(1, map[string]any{"caption": strings.Repeat("☺", size/len("☺"))})
	for id := range acts {
		if status, response, _ := doRequest(t, p.url, "POST", "/api/v1/acts", strings.Replace(body, `"actId":1`, fmt.Sprintf(`"actId":%d`, id), 1)); status != 201 {
			t.Fatalf("unexpected response: %d %.200s", status, response)
		}
	}
	before := p.peakMemory()
	var wg sync.WaitGroup
	for range readers {
		wg.Go(func() {
			resp, err := http.Get(p.url + "/api/v1/categories/green/acts?images=0")
			if err != nil {
				t.Error(err)
				return
			}
			defer resp.Body.Close()
			if n, err := io.Copy(io.Discard, resp.Body); err != nil || n < acts*(size-2) {
				t.Errorf("listed %d bytes, %v", n, err)
			}
		})
	}
	wg.Wait()
	t.Logf("peak memory: %d MiB after the uploads, %d MiB after the lists", before>>10, p.peakMemory()>>10)
	if n := p.peakMemory(); n > maxPeakMemory {
		t.Errorf("peak memory = %d KiB, want at most %d", n, maxPeakMemory)
	}
	http.DefaultClient.CloseIdleConnections()
}

// TestTextsRoundTrip checks that texts of any length and content are returned as they were sent.
func TestTextsRoundTrip(t *testing.T) {
	url := startService(t, t.TempDir()).URL
	unit := "<☺>\"\\\n\u2028&\U0001F333"
	name := strings.Repeat(unit, 500)
	user, err := json.Marshal(map[string]string{"username": name, "password": testPassword})
	if err != nil {
		t.Fatal(err)
	}
	seedUserAndCategory(t, url)
	if status, response, _ := doRequest(t, url, "POST", "/api/v1/users", string(user)); status != 201 {
		t.Fatalf("unexpected response: %d %s", status, response)
	}
	want := map[int64]string{}
	for id, caption := range []string{
		"", unit, strings.Repeat(unit, 1000), strings.Repeat("☺", quoteChunkSize),
		"a" + strings.Repeat("\U0001F333", 3*quoteChunkSize), strings.Repeat("x", longTextThreshold-3),
		strings.Repeat("x", longTextThreshold-2),
	} {
		edits := map[string]any{"caption": caption}
		if id == 2 {
			edits["username"] = name
		}
		if status, response, _ := doRequest(t, url, "POST", "/api/v1/acts", actJSON(id, edits)); status != 201 {
			t.Fatalf("unexpected response: %d %s", status, response)
		}
		want[int64(id)] = caption
	}
	for _, query := range []string{"", "?images=0"} {
		_, body, _ := doRequest(t, url, "GET", "/api/v1/categories/green/acts"+query, "")
		var all []struct {
			ActID             int64
			Caption, Username string
			ImgB64            string
		}
		if err := json.Unmarshal([]byte(body), &all); err != nil || len(all) != len(want) {
			t.Fatalf("%q: %d acts, %v", query, len(all), err)
		}
		for _, a := range all {
			if a.Caption != want[a.ActID] || (a.Username == name) != (a.ActID == 2) || (a.ImgB64 == "") != (query != "") {
				t.Errorf("act %d%s came back as %.60q by %.20q", a.ActID, query, a.Caption, a.Username)
			}
		}
	}
	_, body, _ := doRequest(t, url, "GET", "/api/v1/users", "")
	var users []string
	if err := json.Unmarshal([]byte(body), &users); err != nil || !slices.Equal(users, []string{name, "ann"}) {
		t.Errorf("users %.100q, %v", users, err)
	}
}
