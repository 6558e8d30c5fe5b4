package main

import (
	"bufio"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/cookiejar"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// stopWhenWaiting is a log that stops acts once it waits for its database.
type stopWhenWaiting context.CancelFunc

func (stop stopWhenWaiting) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "waiting for the database") {
		stop()
	}
	return len(line), nil
}

// startupError returns the error that prevents acts from starting, or nil if it serves.
func startupError(t *testing.T, args []string, env func(string) string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	return run(ctx, args, env, io.Discard, stopWhenWaiting(cancel))
}

// TestDSNIsReadFromFileOrEnvironment also checks that no error reveals the password.
func TestDSNIsReadFromFileOrEnvironment(t *testing.T) {
	const dsn = "postgres://acts:hunter2@127.0.0.1:1/photos?connect_timeout=1" // nothing listens there
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "dsn")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	for name, x := range map[string]struct {
		value, file, want string
		wantTexts         []string // expected in the error of both loadSecret and run
	}{
		"neither":     {},
		"environment": {value: dsn, want: dsn},
		"file":        {file: file(dsn), want: dsn},
		"with spaces": {file: file("\n  " + dsn + " \r\n"), want: dsn},
		"both":        {value: dsn, file: file(dsn), wantTexts: []string{"--database-file", "$ACTS_DATABASE", "use only one"}},
		"empty":       {file: file(""), wantTexts: []string{"--database-file", "is empty", "write the DSN"}},
		"spaces":      {file: file(" \n"), wantTexts: []string{"--database-file", "is empty", "write the DSN"}},
		"no file":     {file: filepath.Join(t.TempDir(), "none"), wantTexts: []string{"--database-file", "no such file"}},
	} {
		t.Run(name, func(t *testing.T) {
			var got string
			check := func(how string, err error, wantTexts []string) {
				t.Helper()
				if err == nil || strings.Contains(err.Error(), "hunter2") {
					t.Fatalf("%s: %v", how, err)
				}
				for _, want := range wantTexts {
					if !strings.Contains(err.Error(), want) {
						t.Errorf("%s: %v; want %q in it", how, err, want)
					}
				}
			}
			err := loadSecret(&got, x.value, x.file)
			if x.wantTexts == nil && (err != nil || got != x.want) {
				t.Errorf("%q, %v; want %q", got, err, x.want)
			} else if x.wantTexts != nil {
				check("secret", err, x.wantTexts)
			}
			if x.want != "" {
				x.wantTexts = []string{"database photos on 127.0.0.1"} // shows that the DSN was used
			}
			if x.wantTexts == nil {
				return // SQLite
			}
			args := []string{"--listen", "127.0.0.1:0", "--data", t.TempDir()}
			env := func(file string) func(string) string {
				return func(key string) string {
					return map[string]string{"ACTS_DATABASE": x.value, "ACTS_DATABASE_FILE": file}[key]
				}
			}
			check("$ACTS_DATABASE_FILE", startupError(t, args, env(x.file)), x.wantTexts)
			if x.file != "" {
				args = append(args, "--database-file", x.file)
			}
			check("--database-file", startupError(t, args, env("")), x.wantTexts)
		})
	}
}

// TestSettingsFromFlagsOrEnvironment covers --photos, --strict-images, --max-photo and --accounts.
func TestSettingsFromFlagsOrEnvironment(t *testing.T) {
	for _, how := range []string{"flags", "variables"} {
		t.Run(how, func(t *testing.T) {
			dir := t.TempDir()
			args := []string{"--listen", "127.0.0.1:0", "--data", t.TempDir()}
			env := map[string]string{
				"ACTS_PHOTOS":        "file://" + dir,
				"ACTS_STRICT_IMAGES": "1",
				"ACTS_MAX_PHOTO":     "1",
				"ACTS_ACCOUNTS":      "true",
			}
			if how == "flags" {
				args, env = append(args, "--photos", env["ACTS_PHOTOS"], "--strict-images", "--accounts", "--max-photo", "1"), nil
			}
			url := startActs(t, args, func(key string) string { return env[key] })
			jar, err := cookiejar.New(nil)
			if err != nil {
				t.Fatal(err)
			}
			browser := http.Client{Jar: jar} // keeps the session from signing up
			post := func(path, body string) (int, string) {
				resp, err := browser.Post(url+path, "application/json", strings.NewReader(body))
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				b, err := io.ReadAll(resp.Body)
				if err != nil {
					t.Fatal(err)
				}
				return resp.StatusCode, string(b)
			}
			post("/api/v1/users", `{"username":"ann","password":"0123456789012345678901234567890123456789"}`)
			post("/api/v1/categories", `["green"]`)
			photo := func(begin string, size int) string {
				return base64.StdEncoding.EncodeToString([]byte(begin + strings.Repeat("\xff", size-len(begin))))
			}
			for id, x := range []struct {
				photo, wantText string
				status          int
			}{
				{photo("GIF89a\x01\x00\x01\x00\x00\x00\x00;", 1<<20), "{}", 201},
				{photo("GIF89a\x01\x00\x01\x00\x00\x00\x00;", 1<<20+1), "the limit is 1048576 bytes", 413},
				{photo("<svg", 100), "is not an image", 400},
			} {
				status, response := post("/api/v1/acts", fmt.Sprintf(`{"actId":%d,"username":"ann","timestamp":"28-02-2019:05-04-03","caption":"","categoryName":"green","imgB64":%q}`, id, x.photo))
				if status != x.status || !strings.Contains(response, x.wantText) {
					t.Errorf("photo %d: %d %s; want %d %s", id, status, response, x.status, x.wantText)
				}
			}
			files := 0
			if err := filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
				if err == nil && !d.IsDir() {
					files++
				}
				return err
			}); err != nil || files != 1 {
				t.Errorf("%d photos in the directory, %v; want 1", files, err)
			}
			if resp, err := http.Post(url+"/api/v1/acts/upvote", "application/json", strings.NewReader("[0]")); err != nil ||
				resp.StatusCode != 401 {
				t.Errorf("anonymous vote: %v, %v; want 401", resp, err)
			} else {
				resp.Body.Close()
			}
			http.DefaultClient.CloseIdleConnections()
		})
	}
}

// startActs runs acts until the test ends, and returns its URL.
func startActs(t *testing.T, args []string, env func(string) string) string {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	from, to := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := run(ctx, args, env, io.Discard, to)
		to.Close()
		ended <- err
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	lines := bufio.NewScanner(from)
	for lines.Scan() {
		var entry struct{ Addr string }
		if err := json.Unmarshal(lines.Bytes(), &entry); err == nil && entry.Addr != "" {
			go io.Copy(io.Discard, from) // until run returns
			return "http://" + entry.Addr
		}
	}
	t.Fatal("acts exited before it started listening")
	return ""
}

// TestInvalidSettingsAreReported checks that errors name the flag and say what is expected.
func TestInvalidSettingsAreReported(t *testing.T) {
	for key, x := range map[string]struct {
		flag     string
		values   []string
		wantText string
	}{
		"ACTS_MAX_STORAGE": {"--max-storage", []string{"0", "-1", "10GiB", "1.5", "9999999999"}, "GiB"},
		"ACTS_MAX_PHOTO":   {"--max-photo", []string{"0", "-1", "65", "10485760", "10MiB", "1.5"}, "MiB"},
		"ACTS_PHOTOS": {"--photos", []string{
			"ftp://somewhere", "s3://KEY:hunter2@photos", "s3://hunter2@photos", "s3://KEY:hunter2%@photos", "photos",
		}, "file:///DIR, s3://BUCKET"},
	} {
		for _, value := range x.values {
			args := []string{"--listen", "127.0.0.1:0", "--data", t.TempDir()}
			for how, err := range map[string]error{
				"flag":     startupError(t, append(args, x.flag, value), func(string) string { return "" }),
				"variable": startupError(t, args, func(k string) string { return map[string]string{key: value}[k] }),
			} {
				if err == nil || !strings.Contains(err.Error(), x.flag) || !strings.Contains(err.Error(), x.wantText) ||
					strings.Contains(err.Error(), "hunter2") {
					t.Errorf("%s %q by %s: %v", x.flag, value, how, err)
				}
			}
		}
	}
	for _, key := range []string{"ACTS_STRICT_IMAGES", "ACTS_ACCOUNTS", "ACTS_PLAIN_HTTP"} {
		env := func(k string) string { return map[string]string{key: "yes"}[k] }
		if err := startupError(t, []string{"--listen", "127.0.0.1:0", "--data", t.TempDir()}, env); err == nil ||
			!strings.Contains(err.Error(), key+`="yes": expected true or false`) {
			t.Errorf("invalid boolean variable: %v", err)
		}
	}
}
