package takeover

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// distinctiveLength is the length from which a host name is unlikely to be in a file name by chance. Docker's default
// host name, the start of the container's ID, has this length.
const distinctiveLength = 12

// searchLimits bound the number of names that the search of one mount reads.
type searchLimits struct {
	total int
	// perDirectory keeps one huge directory from using up the total.
	perDirectory int
}

var defaultSearchLimits = searchLimits{total: 100_000, perDirectory: 10_000}

// searchResult is the outcome of a search for host names. The zero value means that nothing was searched.
type searchResult struct {
	// file is the first match, relative to the mount, and hostname the name that it has.
	file, hostname string
	// complete is set if the search has read every name, and found no match.
	complete bool
}

// searchHostnames searches the mounts that a plan keeps for the host names that would change.
func (m *Move) searchHostnames(ctx context.Context, p *Plan) {
	f := &m.facts
	f.hostnameFiles = map[hostnameSearch]searchResult{}

	for _, c := range f.old {
		s, inFile := f.serviceOf(c)
		hostnames := lostHostnames(c, s)
		if !inFile || len(hostnames) == 0 {
			continue
		}

		for _, kept := range p.keptMounts(s.Spec, c) {
			result := findNamedFile(ctx, kept.Source, hostnames, defaultSearchLimits)
			f.hostnameFiles[hostnameSearch{c.ID, kept.Source}] = result
		}
	}
}

// findNamedFile looks below root for a file or directory that is named after one of the host names. It reads the
// upper levels first, where programs keep such directories, and follows no links.
func findNamedFile(ctx context.Context, root string, hostnames []string, limits searchLimits) searchResult {
	complete := true
	remaining := limits.total

	for queue := []string{"."}; len(queue) > 0; queue = queue[1:] {
		if remaining == 0 || ctx.Err() != nil {
			return searchResult{}
		}

		entries, readAll := readEntries(filepath.Join(root, queue[0]), min(remaining, limits.perDirectory))
		complete = complete && readAll
		remaining -= len(entries)

		for _, e := range entries {
			for _, hostname := range hostnames {
				if isNamedAfter(e.Name(), hostname) {
					return searchResult{file: filepath.Join(queue[0], e.Name()), hostname: hostname}
				}
			}
			if e.IsDir() {
				queue = append(queue, filepath.Join(queue[0], e.Name()))
			}
		}
	}

	return searchResult{complete: complete}
}

// readEntries returns at most limit entries of a directory, and reports whether it has no others. A mounted file, and
// a directory that the application has deleted meanwhile, have none.
func readEntries(path string, limit int) (entries []fs.DirEntry, readAll bool) {
	dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
	}
	defer dir.Close()

	entries, err = dir.ReadDir(limit)
	if err != nil {
		return entries, errors.Is(err, io.EOF)
	}

	_, err = dir.ReadDir(1)
	return entries, errors.Is(err, io.EOF)
}

// isNamedAfter reports whether a file name contains a host name that no letter or digit follows. A short host name
// such as db is also an ordinary word, so it counts only as the whole name, or after an @ as in rabbit@db. PID files
// and logs are not data.
func isNamedAfter(file, hostname string) bool {
	if slices.Contains([]string{".pid", ".log", ".err"}, filepath.Ext(file)) {
		return false
	}

	for start := range len(file) {
		after, found := strings.CutPrefix(file[start:], hostname)
		if !found || (after != "" && isAlphanumeric(after[0])) {
			continue
		}

		before := file[:start]
		if file == hostname || strings.HasSuffix(before, "@") || len(hostname) >= distinctiveLength {
			return true
		}
	}

	return false
}

func isAlphanumeric(c byte) bool {
	return strings.IndexByte("0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ", c) >= 0
}
