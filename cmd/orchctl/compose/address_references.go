package compose

import (
	"cmp"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/api/specfile"
	"orch/fsm/lazyregexp"
)

// references are the names and addresses that occur in the settings and files of one service.
type references struct {
	words     map[string]bool // in lower case
	addresses []address
	// tlsListeners are the ports on which a configuration of nginx or HAProxy serves TLS.
	tlsListeners []int
}

// address is a host with a scheme, a port or both.
type address struct {
	scheme, host string
	port         int
}

var (
	wordRE = lazyregexp.New(`[\w-]+(?:\.[\w-]+)*`)
	ipv6RE = lazyregexp.New(`[0-9a-f]{1,4}(?::[0-9a-f]{0,4}){2,7}`)
	// addressRE takes nginx's uwsgi_pass and its relatives for schemes.
	addressRE = lazyregexp.New(`(?:([a-z][a-z0-9+.-]*)://(?:[^/\s@"']*@)?|\b(fastcgi|uwsgi|scgi|grpc)_pass\s+)?` +
		`([\w-]+(?:\.[\w-]+)*)(?::(\d{2,5})\b(@)?)?`)
	tlsListenerRE = lazyregexp.New(`\b(?:listen|bind)\s+(?:\S*:)?(\d+)\s[^;\n]*\bssl\b`)
	commentLineRE = lazyregexp.New(`(?m)^\s*(#|//|;).*$`)
)

func parseReferences(texts []string) references {
	r := references{words: map[string]bool{}}
	for _, text := range texts {
		text = strings.ToLower(commentLineRE.ReplaceAllString(text, ""))
		for _, word := range wordRE.FindAllString(text, -1) {
			r.words[word] = true
		}

		for _, word := range ipv6RE.FindAllString(text, -1) {
			r.words[word] = true
		}

		for _, m := range tlsListenerRE.FindAllStringSubmatch(text, -1) {
			port, _ := strconv.Atoi(m[1])
			r.tlsListeners = append(r.tlsListeners, port)
		}

		for _, m := range addressRE.FindAllStringSubmatch(text, -1) {
			port, _ := strconv.Atoi(m[4])
			isPassword := m[5] != "" // as in user:1234@tcp(host)
			if scheme := cmp.Or(m[1], m[2]); (scheme != "" || port != 0) && port <= maxPortNumber && !isPassword {
				r.addresses = append(r.addresses, address{scheme, m[3], port})
			}
		}
	}

	return r
}

// addressesOf returns the addresses that have one of these hosts.
func (r references) addressesOf(hosts ...string) (found []address) {
	for _, a := range r.addresses {
		if slices.Contains(hosts, a.host) {
			found = append(found, a)
		}
	}
	return found
}

// readReferences finds the references of a service.
func (cr *converter) readReferences(s types.ServiceConfig) references {
	texts := slices.Concat(cr.referenceTexts(s), s.DNS, s.ExtraHosts.AsList("="))
	if s.HealthCheck != nil {
		texts = append(texts, s.HealthCheck.Test...)
	}
	for _, v := range s.Volumes {
		if v.Type == types.VolumeTypeBind {
			texts = append(texts, cr.readSmallDirectory(v.Source)...)
		}
	}
	return parseReferences(texts)
}

// referenceTexts returns the variables, commands and single files of a service.
func (cr *converter) referenceTexts(s types.ServiceConfig) (out []string) {
	for _, variable := range slices.Sorted(maps.Keys(s.Environment)) {
		if v := s.Environment[variable]; v != nil {
			out = append(out, *v)
		}
	}

	out = append(append(out, s.Command...), s.Entrypoint...)
	for _, v := range s.Volumes {
		if v.Type == types.VolumeTypeBind {
			content, _, _ := specfile.ReadInclude(cr.file, v.Source)
			out = append(out, string(content))
		}
	}

	for _, c := range s.Configs {
		from := cr.project.Configs[c.Source]
		if from.File != "" {
			content, _, _ := specfile.ReadInclude(cr.file, from.File)
			out = append(out, string(content))
		}
		out = append(out, from.Content)
	}

	return out
}

// maxScannedEntries is the size from which a directory is taken for code or data, and not searched
// for addresses.
const maxScannedEntries = 32

// readSmallDirectory returns the files of a configuration directory of the project.
func (cr *converter) readSmallDirectory(dir string) (texts []string) {
	relative, err := filepath.Rel(cr.project.WorkingDir, dir)
	isBelowProject := err == nil && relative != "." && filepath.IsLocal(relative)
	if !isBelowProject {
		return nil
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil
	}

	entries := 0
	_ = filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error { // the conversion of mounts reports errors
		entries++
		if entries > maxScannedEntries {
			texts = nil
			return filepath.SkipAll
		}
		if err == nil && e.Type().IsRegular() {
			content, _, _ := specfile.ReadInclude(cr.file, name)
			texts = append(texts, string(content))
		}

		return nil
	})

	return texts
}
