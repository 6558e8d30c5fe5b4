package volumecopy

import (
	"archive/tar"
	"bufio"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	tarBlockSize   = 512
	tarXattrPrefix = "SCHILY.xattr."
	maxTarName     = 100
	maxTarID       = 1<<21 - 1
	maxTarNumber   = 1<<33 - 1
)

// GNU tar escapes these characters in the names of extended attributes.
var (
	xattrEscaper   = strings.NewReplacer("%", "%25", "=", "%3D")
	xattrUnescaper = strings.NewReplacer("%25", "%", "%3D", "=")
)

// tarWriter writes the POSIX (pax) format. The writer of archive/tar cannot write sparse files.
type tarWriter struct {
	w       *bufio.Writer
	written int64
}

type tarHeader struct {
	metadata
	kind         byte
	name, target string
	size         int64 // in the archive
	sparseSize   int64 // the real size of a sparse file, or 0
}

func (t *tarWriter) write(data []byte) error {
	n, err := t.w.Write(data)
	t.written += int64(n)
	return err
}

// pad fills the current block.
func (t *tarWriter) pad() error { return t.write(zeroBlock[:-t.written&(tarBlockSize-1)]) }

func (t *tarWriter) finish() error {
	if err := t.write(zeroBlock[:2*tarBlockSize]); err != nil {
		return err
	}
	return t.w.Flush()
}

func (t *tarWriter) writeHeader(h tarHeader) error {
	records := h.paxRecords()
	extended := tarHeader{kind: tar.TypeXHeader, name: "./PaxHeader", size: int64(len(records)), metadata: metadata{mode: 0o600}}
	if err := t.write(append(extended.ustarBlock(), records...)); err != nil {
		return err
	}
	if err := t.pad(); err != nil {
		return err
	}
	if h.sparseSize > 0 {
		h.name = "./GNUSparseFile.0/" + h.name // where a tar that lacks the format puts the raw data
	}
	return t.write(h.ustarBlock())
}

// paxRecords returns what does not fit into the ustar header.
func (h *tarHeader) paxRecords() (records []byte) {
	add := func(key string, value any) {
		// A record starts with its length, which includes the digits of that length.
		rest := fmt.Sprintf(" %s=%v\n", key, value)
		length := len(rest) + len(strconv.Itoa(len(rest)+len(strconv.Itoa(len(rest)))))
		records = append(strconv.AppendInt(records, int64(length), 10), rest...)
	}

	addIf := func(needed bool, key string, value any) {
		if needed {
			add(key, value)
		}
	}

	sparse := h.sparseSize > 0
	add("mtime", formatPaxTime(h.mtime))
	addIf(len(h.name) > maxTarName && !sparse, "path", h.name)
	addIf(len(h.target) > maxTarName, "linkpath", h.target)
	addIf(h.size > maxTarNumber, "size", h.size)
	addIf(h.uid > maxTarID, "uid", h.uid)
	addIf(h.gid > maxTarID, "gid", h.gid)
	addIf(sparse, "GNU.sparse.major", 1)
	addIf(sparse, "GNU.sparse.minor", 0)
	addIf(sparse, "GNU.sparse.name", h.name)
	addIf(sparse, "GNU.sparse.realsize", h.sparseSize)

	for _, name := range slices.Sorted(maps.Keys(h.xattrs)) {
		add(tarXattrPrefix+xattrEscaper.Replace(name), h.xattrs[name])
	}

	return records
}

func formatPaxTime(t unix.Timespec) string {
	if t.Sec < 0 && t.Nsec > 0 {
		return fmt.Sprintf("-%d.%09d", -(t.Sec + 1), 1e9-t.Nsec)
	}
	return fmt.Sprintf("%d.%09d", t.Sec, t.Nsec)
}

func (h *tarHeader) ustarBlock() []byte {
	block := make([]byte, tarBlockSize)
	octal := func(field []byte, n, limit int64) {
		if n < 0 || n > limit {
			n = 0 // a pax record has the value
		}
		copy(field, fmt.Sprintf("%0*o", len(field)-1, n))
	}

	copy(block[0:100], h.name)
	octal(block[100:108], int64(h.mode), maxTarID)
	octal(block[108:116], int64(h.uid), maxTarID)
	octal(block[116:124], int64(h.gid), maxTarID)
	octal(block[124:136], h.size, maxTarNumber)
	octal(block[136:148], h.mtime.Sec, maxTarNumber)
	copy(block[148:156], "        ") // the checksum counts as spaces
	block[156] = h.kind
	copy(block[157:257], h.target)
	copy(block[257:265], "ustar\x0000")

	checksum := 0
	for _, b := range block {
		checksum += int(b)
	}
	copy(block[148:156], fmt.Sprintf("%06o\x00", checksum))
	return block
}
