package volumecopy

import (
	"archive/tar"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// The tags of the entries of a POSIX ACL, as Linux stores them in an extended attribute.
var (
	aclTags      = map[string]uint16{"user": 0x01, "group": 0x04, "mask": 0x10, "other": 0x20}
	namedACLTags = map[string]uint16{"user": 0x02, "group": 0x08}
)

// addTextACLs adds the ACLs that `tar --acls` writes as text, unless they are in xattrs already.
func addTextACLs(header *tar.Header, xattrs map[string]string) error {
	for _, kind := range []string{"access", "default"} {
		text, name := header.PAXRecords["SCHILY.acl."+kind], "system.posix_acl_"+kind
		if _, present := xattrs[name]; present || text == "" {
			continue
		}
		value, err := parseACL(text)
		if err != nil {
			return err
		}
		xattrs[name] = string(value)
	}
	return nil
}

// parseACL converts entries like "user:70:rw-". Names of users mean nothing on this machine.
func parseACL(text string) ([]byte, error) {
	const version = 2
	value := binary.LittleEndian.AppendUint32(nil, version)
	for _, entry := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		fields := strings.Split(entry, ":")
		if len(fields) < 3 || len(fields) > 4 {
			return nil, fmt.Errorf("the ACL entry %q is malformed", entry)
		}

		tag, id := aclTags[fields[0]], uint64(math.MaxUint32)
		if who := fields[1]; who != "" {
			if len(fields) == 4 { // bsdtar appends the number to the name
				who = fields[3]
			}
			var err error
			if id, err = strconv.ParseUint(who, 10, 32); err != nil {
				return nil, fmt.Errorf("the ACL entry %q has no numeric ID; create the archive with --xattrs instead of --acls", entry)
			}
			tag = namedACLTags[fields[0]]
		}

		if tag == 0 || len(fields[2]) < 3 {
			return nil, fmt.Errorf("the ACL entry %q is malformed", entry)
		}

		var permissions uint16
		for i := range 3 {
			if fields[2][i] == "rwx"[i] {
				permissions |= 4 >> i
			}
		}

		value = binary.LittleEndian.AppendUint16(value, tag)
		value = binary.LittleEndian.AppendUint16(value, permissions)
		value = binary.LittleEndian.AppendUint32(value, uint32(id))
	}

	return value, nil
}
