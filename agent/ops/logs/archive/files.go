package archive

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"orch/agent/lib/disk"
)

// serviceFile holds the Service of a directory.
const serviceFile = "service.json"

func (s Service) dir() string { return s.Name + "." + strconv.FormatInt(s.Added, 10) }

func readServices(dir string) map[string]Service {
	services := map[string]Service{}
	entries, _ := os.ReadDir(dir) // the first write creates it, or reports why it cannot
	for _, e := range entries {
		var sv Service
		content, _ := os.ReadFile(filepath.Join(dir, e.Name(), serviceFile))
		if json.Unmarshal(content, &sv) != nil || sv.dir() != e.Name() {
			// Its files must still expire. Without a project, only unscoped users can read them.
			name, added, _ := strings.Cut(e.Name(), ".")
			sv = Service{Name: name}
			sv.Added, _ = strconv.ParseInt(added, 10, 64)
		}
		if e.IsDir() && sv.dir() == e.Name() {
			services[e.Name()] = sv
		}
	}
	return services
}

// saveService writes the record of a directory if it has changed. The caller holds diskMu.
func (a *Archive) saveService(dir string) error {
	a.mu.Lock()
	sv := a.services[dir]
	a.mu.Unlock()
	if sv == a.saved[dir] {
		return nil
	}
	content, err := json.Marshal(sv)
	if err = cmp.Or(err, os.MkdirAll(filepath.Join(a.cfg.Dir, dir), 0o700)); err == nil {
		err = disk.WriteAtomically(filepath.Join(a.cfg.Dir, dir, serviceFile), content)
	}
	if err == nil {
		a.saved[dir] = sv
	}
	return err
}

// File is a part of a container's output.
type File struct {
	Container
	Part int
	// First and Last are the times of its lines. Without stamps, they are those of the container.
	First, Last time.Time
}

const nameTimeLayout = "20060102T150405.000000000Z"

// name returns FIRST_LAST_ID_PART_REVISION_REPLICA.gz.
func (f File) name() string {
	return fmt.Sprintf("%s_%s_%s_%d_%d_%s.gz", f.First.UTC().Format(nameTimeLayout), f.Last.UTC().Format(nameTimeLayout),
		f.ID, f.Part, f.Revision, f.Replica)
}

func parseFileName(name string) (f File, ok bool) {
	fields := strings.SplitN(strings.TrimSuffix(name, ".gz"), "_", 6)
	if len(fields) != 6 {
		return f, false
	}
	// A field that is invalid makes the name differ.
	f.First, _ = time.Parse(nameTimeLayout, fields[0])
	f.Last, _ = time.Parse(nameTimeLayout, fields[1])
	f.ID = fields[2]
	f.Part, _ = strconv.Atoi(fields[3])
	f.Revision, _ = strconv.ParseUint(fields[4], 10, 64)
	f.Replica = fields[5]
	f.Created = f.First
	return f, f.name() == name
}

// Files returns the files of a service, oldest first.
func (a *Archive) Files(sv Service) (files []File, err error) {
	entries, err := os.ReadDir(filepath.Join(a.cfg.Dir, sv.dir()))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the kept logs of %s: %w", sv.Name, err)
	}
	for _, e := range entries {
		if f, ok := parseFileName(e.Name()); ok {
			f.Service = sv
			files = append(files, f)
		}
	}
	slices.SortStableFunc(files, func(a, b File) int { return cmp.Or(a.First.Compare(b.First), a.Part-b.Part) })
	return files, nil
}

func (a *Archive) path(f File) string { return filepath.Join(a.cfg.Dir, f.Service.dir(), f.name()) }

// Read writes the lines of a file to w. It returns fs.ErrNotExist if the file has expired meanwhile.
func (a *Archive) Read(f File, w io.Writer) error {
	file, err := os.Open(a.path(f))
	if err != nil {
		return err
	}
	defer file.Close()

	a.diskMu.Lock() // so that the size is not from the middle of an Append
	info, err := file.Stat()
	a.diskMu.Unlock()
	if err != nil {
		return err
	}

	text, err := gzip.NewReader(io.LimitReader(file, info.Size()))
	if err == nil {
		_, err = io.Copy(w, text)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", file.Name(), err)
	}

	return nil
}
