package appspec

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode/utf8"
)

// File is a small file that is mounted read-only into a container.
type File struct {
	Target string `json:"target" yaml:"target"` // absolute path in the container
	// Content is text, or bytes encoded according to Encoding. If Secret is set, it is always
	// stored sealed.
	Content string `json:"content,omitempty" yaml:"content"`
	// Encoding is empty for text, or Base64.
	Encoding   string `json:"encoding,omitempty" yaml:"encoding,omitempty"`
	Secret     bool   `json:"secret,omitempty" yaml:"secret,omitempty"`
	Executable bool   `json:"executable,omitempty" yaml:"executable,omitempty"`
	// Mode overrides the default permissions and Executable.
	Mode FileMode `json:"mode,omitempty" yaml:"mode,omitempty" level:"12"`
	// Owner overrides the default owner, unless the container's user could then not read the file.
	Owner Owner `json:"owner,omitempty" yaml:"owner,omitempty" level:"23"`
}

// Base64 is the Encoding for binary content.
const Base64 = "base64"

// Limits for the files of a service. A spec has to fit into one command (fsm.MaxCommand).
const (
	maxFiles = 64
	// MaxFiles limits their total size in the log, in bytes.
	MaxFiles = 48 << 10
)

// Bytes returns the decoded content.
func (f File) Bytes() ([]byte, error) {
	if f.Encoding == Base64 {
		return base64.StdEncoding.DecodeString(f.Content)
	}
	return []byte(f.Content), nil
}

// FileOf returns a File with that content, stored as text if it is valid UTF-8.
func FileOf(target string, content []byte) File {
	if utf8.Valid(content) {
		return File{Target: target, Content: string(content)}
	}
	return File{Target: target, Content: base64.StdEncoding.EncodeToString(content), Encoding: Base64}
}

// sealedPrefix starts the content of a file that orch/agent/cluster/pki has sealed.
const sealedPrefix = "sealed:"

// encodedSize returns the file's size in the log, in bytes. Sealing doubles it.
func (f File) encodedSize() int {
	if f.Secret && !strings.HasPrefix(f.Content, sealedPrefix) {
		return 2 * len(f.Content)
	}
	b, _ := json.Marshal(f.Content) // cannot fail for a string
	return len(b)
}

// FilesFit reports whether files are within the limits of one spec.
func FilesFit(files []File) bool {
	size := 0
	for _, f := range files {
		size += f.encodedSize()
	}
	return len(files) <= maxFiles && size <= MaxFiles
}

// checkFiles validates the files of a spec.
func (s Spec) checkFiles(check func(ok bool, key string, value any, want string)) {
	check(len(s.Files) <= maxFiles, "files", len(s.Files), fmt.Sprintf("at most %d entries", maxFiles))

	length := 0
	for i, f := range s.Files {
		key := fmt.Sprintf("files[%d]", i)
		absolute := strings.HasPrefix(f.Target, "/") && path.Clean(f.Target) == f.Target && f.Target != "/" && !strings.ContainsAny(f.Target,
			":,\x00")
		check(absolute, key+".target", fmt.Sprintf("%q", f.Target), "an absolute path such as /etc/nginx/nginx.conf")

		taken := slices.Contains(s.Tmpfs, f.Target) || slices.ContainsFunc(s.Volumes, func(v Volume) bool { return path.Clean(v.Target) == f.Target }) ||
			slices.ContainsFunc(s.Files[:i], func(o File) bool { return o.Target == f.Target || strings.HasPrefix(f.Target, o.Target+"/") })
		check(!absolute || !taken, key+".target", fmt.Sprintf("%q", f.Target), "a path that is not used by a volume, a tmpfs or another file")
		check(f.Encoding == "" || f.Encoding == Base64, key+".encoding", fmt.Sprintf("%q", f.Encoding),
			`"base64" for binary content; omit it for text`)

		_, err := f.Bytes()
		check(err == nil || strings.HasPrefix(f.Content, sealedPrefix), key+".content", "", "not valid base64")
		check(utf8.ValidString(f.Content), key+".content", "", "not valid UTF-8: use encoding: base64 for binary content")

		before := length
		length += f.encodedSize()
		if before <= MaxFiles {
			check(length <= MaxFiles, key, fmt.Sprintf("%d KiB", (length+1023)>>10),
				fmt.Sprintf("at most %d KiB of files in total; secret files count double, so put larger ones into the image or a volume", MaxFiles>>10))
		}
	}
}
