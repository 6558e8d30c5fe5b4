package fsm

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"
)

// File is a small file that a container finds at a path, and can not write to.
type File struct {
	Target string `json:"target" yaml:"target"` // its whole path in the container
	// Content is its text, or its bytes as Encoding has them. It is sealed wherever it is
	// kept where the file is Secret.
	Content string `json:"content,omitempty" yaml:"content"`
	// Encoding is empty for text, or Base64.
	Encoding   string `json:"encoding,omitempty" yaml:"encoding,omitempty"`
	Secret     bool   `json:"secret,omitempty" yaml:"secret,omitempty"`
	Executable bool   `json:"executable,omitempty" yaml:"executable,omitempty"`
	// Mode overrides the default permissions and Executable.
	Mode FileMode `json:"mode,omitempty" yaml:"mode,omitempty" level:"12"`
}

// Base64 is the Encoding of what is no text.
const Base64 = "base64"

// Limits of the files of a service. A spec has to fit into one command (MaxCommand).
const (
	maxFiles = 64
	// MaxFiles is how long they may be together, in bytes as the log has them.
	MaxFiles = 48 << 10
)

// Bytes are what the container reads.
func (f File) Bytes() ([]byte, error) {
	if f.Encoding == Base64 {
		return base64.StdEncoding.DecodeString(f.Content)
	}
	return []byte(f.Content), nil
}

// FileOf is a file with that content, as text where it is some.
func FileOf(target string, content []byte) File {
	if utf8.Valid(content) {
		return File{Target: target, Content: string(content)}
	}
	return File{Target: target, Content: base64.StdEncoding.EncodeToString(content), Encoding: Base64}
}

// sealedPrefix begins the content of a file that is sealed, as orch/agent/pki writes it.
const sealedPrefix = "sealed:"

// encodedSize is how long it is in the log, in bytes: sealed, each byte is written as two.
func (f File) encodedSize() int {
	if f.Secret && !strings.HasPrefix(f.Content, sealedPrefix) {
		return 2 * len(f.Content)
	}
	b, _ := json.Marshal(f.Content) // a string always can be
	return len(b)
}

// checkFiles finds what is wrong with the files of a spec.
func (s Spec) checkFiles(check func(ok bool, key string, value any, want string)) {
	check(len(s.Files) <= maxFiles, "files", fmt.Sprintf("a list of %d", len(s.Files)), fmt.Sprintf("at most %d", maxFiles))
	length := 0
	for i, f := range s.Files {
		key := fmt.Sprintf("files[%d]", i)
		absolute := strings.HasPrefix(f.Target, "/") && path.Clean(f.Target) == f.Target && f.Target != "/" && !strings.ContainsAny(f.Target, ":,\x00")
		check(absolute, key+".target", fmt.Sprintf("%q", f.Target), "a whole path such as /etc/nginx/nginx.conf")
		taken := slices.Contains(s.Tmpfs, f.Target) || slices.ContainsFunc(s.Volumes, func(v Volume) bool { return path.Clean(v.Target) == f.Target }) ||
			slices.ContainsFunc(s.Files[:i], func(o File) bool { return o.Target == f.Target || strings.HasPrefix(f.Target, o.Target+"/") })
		check(!absolute || !taken, key+".target", fmt.Sprintf("%q", f.Target), "a path that no volume, no tmpfs and no file before has")
		check(f.Encoding == "" || f.Encoding == Base64, key+".encoding", fmt.Sprintf("%q", f.Encoding), `"base64" for what is no text, else nothing`)
		_, err := f.Bytes()
		check(err == nil || strings.HasPrefix(f.Content, sealedPrefix), key+".content", "it", "base64, as its encoding says")
		check(utf8.ValidString(f.Content), key+".content", "it", "text in UTF-8; write what is none with encoding: base64")
		before := length
		length += f.encodedSize()
		if before <= MaxFiles {
			check(length <= MaxFiles, key, fmt.Sprintf("%d KiB, with the files before it,", (length+1023)>>10),
				fmt.Sprintf("the files of a service have at most %d KiB together, secret ones half of that: put larger ones into the image or a volume", MaxFiles>>10))
		}
	}
}
