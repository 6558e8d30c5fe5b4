package compose

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/agent/runner/bundles"
	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// This file passes the owners and modes of local files and directories on to their mounts. The user who runs
// orchctl differs between checkouts, so that user's files get the default owner, and only other owners are kept.

// fileOrigin is the owner and mode that one of a spec's files has under Compose.
type fileOrigin struct {
	engine.Ownership // without the IDs of the user who runs orchctl
	declaresOwner    bool
	declaresMode     bool
	at               []string
}

func (o fileOrigin) isOwn() bool { return o.UID == appspec.NoID && o.GID == appspec.NoID }

// hasSafeDefaults is mayDeriveSafeDefault without a note.
func (cr *converter) hasSafeDefaults() bool {
	return cmp.Or(cr.cluster.Level, fsm.NewestLevel) >= fsm.SafeDefaultsLevel
}

// originOfFile returns the origin of a local file. One that has gone since it was read counts as public.
func originOfFile(file string, at []string) fileOrigin {
	info, err := os.Stat(file)
	if err != nil {
		return fileOrigin{Ownership: engine.OwnershipOf("", 0o444), at: at}
	}

	o := bundles.ForeignOwnership(info)
	groupReadsLikeOthers := o.Mode>>3&0o5 == o.Mode&0o5
	if o.UID == appspec.NoID && groupReadsLikeOthers { // the mount is read-only, so the group makes no difference
		o.GID = appspec.NoID
	}
	return fileOrigin{Ownership: o, at: at}
}

// recordFileObject records the origin of a config or secret, whose uid, gid and mode override those of its file.
func (cr *converter) recordFileObject(s types.ServiceConfig, m *serviceMounts, from types.FileObjectConfig,
	ref types.FileReferenceConfig, at []string) {
	f := m.files[len(m.files)-1]
	declaresOwner := ref.UID != "" || ref.GID != ""
	if declaresOwner && cr.keepsEarlierDefaults(s.Name) {
		cr.addNote("uid, gid and mode are ignored: files belong to the service's user; "+
			"set user instead, and remove uid and gid", at...)
		return
	}
	if from.File == "" && !declaresOwner {
		return
	}

	declaredID := func(key, text string) int {
		id := appspec.ParseID(text)
		if text != "" && id == appspec.NoID {
			cr.addNote(fmt.Sprintf("%s is ignored: expected a number, got %q", key, text), at...)
		}
		return id
	}

	mode := f.Mode
	if declaresOwner {
		mode = cr.fileMode(ref, at...)
	}

	o := originOfFile(from.File, at)
	o.declaresOwner = declaresOwner
	o.declaresMode = mode != ""
	declared := engine.Ownership{UID: declaredID("uid", ref.UID), GID: declaredID("gid", ref.GID),
		Mode: int64(mode.Perm())}
	o.Ownership = declared.Or(o.Ownership)
	m.origins[f.Target] = o
}

// keepFileOwners gives the files of a service the owners and modes of their origins.
func (cr *converter) keepFileOwners(s types.ServiceConfig, m *serviceMounts) {
	if cr.keepsEarlierDefaults(s.Name) {
		return
	}

	running, _ := cr.runningSpec(s.Name)
	for i, f := range m.files {
		o, hasOrigin := m.origins[f.Target]
		if !hasOrigin || (o.isOwn() && f.Mode != "") {
			continue
		}

		// Such a file works as well with the default mode, so it is no reason to replace containers.
		isOrdinary := !o.declaresOwner && !o.declaresMode && !engine.IsPrivate(o.Mode)
		if isOrdinary && (!cr.hasSafeDefaults() || runsWithDefaultMode(running, f)) {
			continue
		}
		if !cr.mayDeriveSafeDefault(o.at...) {
			continue
		}

		m.files[i].Owner, m.files[i].Mode = fileOwnership(s, f, o)
		becomesPrivate := engine.IsPrivate(o.Mode) && runsWithDefaultMode(running, f)
		if becomesPrivate && m.files[i].Owner == "" && s.User == "" {
			cr.addNote(fmt.Sprintf("%s now keeps its mode %s, and belongs to the user that the container starts as. "+
				"If the program reads it as another user, set user, or change the file's owner or mode",
				f.Target, m.files[i].Mode), o.at...)
		}
	}
}

// runsWithDefaultMode reports whether a running service has a file without an owner and a mode. A sealed file
// cannot be compared, and counts as unchanged.
func runsWithDefaultMode(running appspec.Spec, f appspec.File) bool {
	if i := slices.IndexFunc(running.Files, func(r appspec.File) bool { return r.Target == f.Target }); i >= 0 {
		r := running.Files[i]
		return r.Mode == "" && (r.Secret || r.Content == f.Content)
	}
	if !hasBundleAt(running, f.Target) {
		return false
	}

	archive, _ := packFile(f) // moveFilesToBundles reports an error
	return slices.Contains(running.Bundles, appspec.Bundle{Target: f.Target, Digest: bundles.Digest(archive)})
}

// fileOwnership returns the keys that give a file the owner and mode of its origin.
func fileOwnership(s types.ServiceConfig, f appspec.File, o fileOrigin) (appspec.Owner, appspec.FileMode) {
	if o.UID == appspec.NoID && !o.declaresMode {
		o.Mode &^= 0o022 // they depend on the checkout's umask, and the mount is read-only
	}
	if o.UID == appspec.NoID {
		o.UID = defaultFileOwner(s, f, o)
	}
	return appspec.OwnerOf(o.UID, o.GID), appspec.FileMode(fmt.Sprintf("%04o", o.Mode|0o400))
}

// defaultFileOwner returns the owner for a file of the user who runs orchctl. NoID is the container's user.
func defaultFileOwner(s types.ServiceConfig, f appspec.File, o fileOrigin) int {
	isPrivate := engine.IsPrivate(o.Mode)
	switch {
	case isPrivate && switchesToLocalUser(s):
		return os.Geteuid()
	case o.GID != appspec.NoID: // as for PostgreSQL, which lets a group read only root's key
		return 0
	case isPrivate:
		return appspec.NoID
	case s.User == "" && !f.Secret:
		return 0
	}

	return declaredUID(s) // a number spares the node a look-up in the image
}

// declaredUID returns the number in a service's user, or NoID.
func declaredUID(s types.ServiceConfig) int {
	uid, _ := appspec.Owner(numericRoot(s.User)).IDs()
	return uid
}

// switchesToLocalUser reports whether a variable such as PUID names the user who runs orchctl, unless that is root.
func switchesToLocalUser(s types.ServiceConfig) bool {
	for name, value := range s.Environment.ToMapping() {
		if strings.HasSuffix(name, "UID") && value != "0" && value == strconv.Itoa(os.Geteuid()) {
			return true
		}
	}
	return false
}

// packFile returns the bundle that replaces one of a spec's files.
func packFile(f appspec.File) ([]byte, error) {
	mode := int64(f.Mode.Perm())
	if mode == 0 && f.Executable {
		mode = 0o555
	}

	content, _ := f.Bytes() // FileOf has encoded it
	return bundles.PackFile(content, engine.OwnershipOf(f.Owner, cmp.Or(mode, 0o444)))
}

// sealPrivateFiles seals the files that not everybody may read, as far as they fit beside those that are sealed.
func (cr *converter) sealPrivateFiles(s types.ServiceConfig, m *serviceMounts) {
	running, _ := cr.runningSpec(s.Name)
	for i, f := range m.files {
		o, hasOrigin := m.origins[f.Target]
		isPrivate := hasOrigin && f.Mode != "" && f.Mode.Perm()&0o004 == 0
		staysAsItIs := !cr.hasSafeDefaults() || slices.Contains(running.Files, f)
		if !isPrivate || f.Secret || staysAsItIs {
			continue
		}

		m.files[i].Secret = true
		if !appspec.FilesFit(m.files) {
			m.files[i].Secret = false
			cr.addNote(tooLargeToSeal(f), o.at...)
		}
	}
}

// pack returns the bundle of a local directory or file, with its owners if the cluster can keep them.
func (cr *converter) pack(source string, skip func(string, fs.DirEntry) bool, at []string) ([]byte, error) {
	if cr.input.WithoutMountContent {
		return bundles.EmptyDirectory(), nil
	}

	if cr.input.OnPack != nil {
		defer cr.input.OnPack(source)()
	}

	archive, err := bundles.Pack(source, bundles.KeepOwners, skip)
	if err != nil || cr.hasSafeDefaults() {
		return archive, err
	}

	earlier, err := bundles.Pack(source, bundles.DropOwners, skip)
	if err == nil && !slices.Equal(earlier, archive) {
		cr.mayDeriveSafeDefault(at...)
	}
	return earlier, err
}

// mountOfVolume returns a mount of the volume that a directory becomes.
func (cr *converter) mountOfVolume(dir *plannedDir, u *bindUse, target string) appspec.Volume {
	v := appspec.Volume{Name: dir.volume, Target: target, ReadOnly: u.readOnly, NoCopy: true}
	owner, mode := dir.volumeOwnership()
	uid, gid := owner.IDs()
	isPrepared := !dir.content.occupied && max(uid, gid) > 0 // Docker creates a missing directory as root

	running := cr.runningMounts(dir.volume)
	switch {
	case len(running) > 0: // another checkout may lack the directory
		v.Owner, v.Mode = running[0].Owner, running[0].Mode
		if isPrepared && v.Owner != owner {
			cr.addNote(fmt.Sprintf("%s is already a volume, which does not get the local owner %s: "+
				"if it needs that owner, run chown with 'orchctl exec'", dir.name, owner), u.at...)
		}
	case cr.hasSafeDefaults():
		v.Owner, v.Mode = owner, mode
	case isPrepared:
		cr.addNote(fmt.Sprintf("the new volume does not get the owner %s of %s before %s: "+
			"finish the upgrade first, or run chown with 'orchctl exec'", owner, dir.name, finishUpgrade), u.at...)
	}

	return v
}

// volumeOwnership returns the keys that give a new volume the owner and mode of its directory.
func (dir *plannedDir) volumeOwnership() (owner appspec.Owner, mode appspec.DirectoryMode) {
	const defaultMode = 0o755
	info, err := os.Stat(dir.path)
	if err != nil || !info.IsDir() {
		return "", ""
	}

	o := bundles.ForeignOwnership(info)
	runsAsLocalUser := func(u *bindUse) bool {
		return switchesToLocalUser(u.service) || (os.Geteuid() != 0 && declaredUID(u.service) == os.Geteuid())
	}
	isOfOtherService := func(u *bindUse) bool { return u.service.Name != dir.uses[0].service.Name }
	if o.UID == appspec.NoID && slices.ContainsFunc(dir.uses, runsAsLocalUser) {
		o = o.Or(engine.Ownership{UID: os.Geteuid(), GID: os.Getegid()})
	}

	if o.UID == appspec.NoID && slices.ContainsFunc(dir.uses, isOfOtherService) {
		o.Mode |= defaultMode // the first container's user gets the volume, which must not lock out the others
	}

	o.Mode |= 0o700
	if o.Mode != defaultMode {
		mode = appspec.DirectoryModeOf(o.Mode)
	}
	return appspec.OwnerOf(o.UID, o.GID), mode
}
