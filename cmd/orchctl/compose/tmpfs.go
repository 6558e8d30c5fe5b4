package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
)

// convertTmpfs converts the tmpfs mounts in both of their forms, and leaves /tmp to the image.
func (cr *converter) convertTmpfs(s types.ServiceConfig, d specDraft) {
	earlier, line := cr.keepsEarlierDefaults(s.Name), cr.lines.lineOf("services", s.Name, "tmpfs")
	var dirs []string
	add := func(dir, options string, at ...string) {
		if dir = containerPath(dir); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}

		if earlier {
			if options != "" {
				cr.addNote("each tmpfs mount has 64 MiB, and its options are "+cr.ignoredAsBefore("tmpfs_options"), at...)
			}
			return
		}

		options = cmp.Or(options, "rw") // Docker adds noexec, nosuid and nodev unless they are overridden
		if fault, invalid := firstFault(appspec.Spec{Tmpfs: []string{"/a"}, TmpfsOptions: map[string]string{"/a": options}}); invalid {
			cr.addError("expected "+fault.Want+", got "+fault.Value, at...)
			return
		}
		d.set(line, options, "tmpfs_options", dir)
	}

	for _, t := range s.Tmpfs {
		dir, options, _ := strings.Cut(t, ":")
		add(dir, options, "services", s.Name, "tmpfs")
	}

	for i, v := range s.Volumes {
		if v.Type == types.VolumeTypeTmpfs {
			add(v.Target, tmpfsOptions(v), "services", s.Name, "volumes", strconv.Itoa(i))
		}
	}

	if len(dirs) > 0 {
		d.set(line, dirs, "tmpfs")
	}
	if !earlier {
		d.set(line, true, "image_tmp")
	}
}

// tmpfsOptions returns the mount options of the long syntax.
func tmpfsOptions(v types.ServiceVolumeConfig) string {
	var options []string
	if v.ReadOnly {
		options = append(options, "ro")
	}
	if v.Tmpfs != nil && v.Tmpfs.Size != 0 {
		options = append(options, fmt.Sprintf("size=%d", v.Tmpfs.Size))
	}
	if v.Tmpfs != nil && v.Tmpfs.Mode != 0 {
		options = append(options, fmt.Sprintf("mode=%o", v.Tmpfs.Mode))
	}
	return strings.Join(options, ",")
}
