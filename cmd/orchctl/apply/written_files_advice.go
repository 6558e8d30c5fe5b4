package apply

import (
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
)

// Visitors may have chosen the names in these texts, and the user pastes the commands into a shell.

var (
	// volumeByNameRE matches the directories that become volumes without x-orch, because of their names.
	volumeByNameRE = regexp.MustCompile(`^[\w./-]*/(uploads?|media|storage|data|files)$`)
	// uploadDirRE matches the directories in which a source file is more likely an upload than part of the program.
	uploadDirRE = regexp.MustCompile(`/(uploads?|media)$`)
)

// walSuffix ends the name of a SQLite database's write-ahead log.
const walSuffix = "-wal"

// Refusal returns the error of a command that would lose the files, or nil if there are none.
func (w WrittenFiles) Refusal() error { return Losses{Files: w}.refusal() }

func (l Losses) isEmpty() bool { return len(l.Files) == 0 && len(l.Unchecked) == 0 }

// refusal is the error of a removal, which does not go on if anything is unchecked.
func (l Losses) refusal() error {
	if l.isEmpty() {
		return nil
	}
	return errors.New("no service was changed, because " + l.explain())
}

func (l Losses) explain() string {
	if len(l.Unchecked) == 0 {
		return l.Files.explain()
	}

	text := "a removal keeps no container, and these cannot be checked for files that would be lost:\n"
	for _, reason := range l.Unchecked {
		text += "    " + displayPath(reason) + "\n"
	}
	text += "Try again when they can be checked. To lose any such files, pass --discard-files"

	if len(l.Files) > 0 {
		text += "\nIn addition, " + l.Files.explain()
	}
	return text
}

// explain lists the files, and says how to keep them.
func (w WrittenFiles) explain() string {
	var found, commands, toMerge, mounts, unmountable []string
	for _, p := range w {
		found = append(found, p.describe())

		apart := ""
		if !p.OneOff && w.overlapsEarlierContainer(p.containerLabel()) {
			apart = p.separateDirectory()
			toMerge = appendNew(toMerge, shellWord(p.fromCurrentDirectory(apart)))
		}
		if p.OneOff { // the user may have copied and edited its files, and its directories have the image's too
			apart = p.separateDirectory()
		}
		if database, isLog := p.databaseOfLog(); isLog {
			commands = appendNew(commands, database.copyCommand(apart))
		}
		commands = appendNew(commands, p.copyCommand(apart))

		if p.isRemoved {
			continue
		}
		if !p.canBeVolume() {
			unmountable = appendNew(unmountable, displayPath(p.Path))
			continue
		}

		mount := fmt.Sprintf("- %s   # in the volumes of %s", p.mount(), p.nameInFile)
		if p.isAnonymous() {
			mount += ", in place of " + displayPath(p.Target)
		}
		mounts = appendNew(mounts, mount)
	}

	var text strings.Builder
	writeList := func(heading string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(&text, "%s\n    %s\n", heading, strings.Join(lines, "\n    "))
		}
	}
	writeList("files that these containers have written would be lost:", found)
	writeList("To keep them, copy them to the directory of the Compose file:", commands)
	writeList("Several containers have written to the same paths, so merge these with the first copy,\n"+
		"and then delete them, or the next image may get them:", toMerge)
	writeList("Then mount them, and run 'orchctl apply --import-data':", mounts)
	writeList("No volume can hold these without hiding source code. Make the program write to a mounted directory,\n"+
		"move the copies there, and apply with --import-data and --discard-files:", unmountable)

	if slices.ContainsFunc(w, func(p writtenPath) bool { return p.isRemoved }) {
		text.WriteString("Once they are copied, or to lose them, pass --discard-files")
		return text.String()
	}

	if w[0].isAnonymous() {
		fmt.Fprintf(&text, "To lose them this time, pass --discard-files. To keep later files, give the volume\n"+
			"at %s a name, or if they never matter, remove it from the file", displayPath(w[0].Target))
		return text.String()
	}

	fmt.Fprintf(&text, "To lose them this time, pass --discard-files. If they never matter, append ':ro'\n"+
		"to the mount of %s, or set 'x-orch: {as: copy}' in its long form", displayPath(w[0].Target))
	return text.String()
}

// overlapsEarlierContainer reports whether the copies from a container could overwrite those from one before it.
func (w WrittenFiles) overlapsEarlierContainer(container string) bool {
	first := slices.IndexFunc(w, func(p writtenPath) bool { return p.containerLabel() == container })
	return slices.ContainsFunc(w[first:], func(p writtenPath) bool {
		return p.containerLabel() == container && slices.ContainsFunc(w[:first], p.overlaps)
	})
}

// overlaps counts a database and its log as one path. The files of a one-off container are always copied apart.
func (p writtenPath) overlaps(other writtenPath) bool {
	a, b := strings.TrimSuffix(p.localPath(), walSuffix), strings.TrimSuffix(other.localPath(), walSuffix)
	return !other.OneOff && (isWithin(a, b) || isWithin(b, a))
}

func appendNew(lines []string, line string) []string {
	if slices.Contains(lines, line) {
		return lines
	}
	return append(lines, line)
}

func (p writtenPath) isFile() bool { return p.Path == p.Newest }

func (p writtenPath) isAnonymous() bool { return p.Source == "" }

// databaseOfLog returns the database of a write-ahead log, which is useless alone. The database is not listed itself
// if only the first start has changed it.
func (p writtenPath) databaseOfLog() (database writtenPath, isLog bool) {
	name, hasSuffix := strings.CutSuffix(p.Path, walSuffix)
	database = p
	database.Path, database.Newest = name, name
	return database, hasSuffix && p.isFile() && p.Path != p.Target
}

// canBeVolume is false for a directory with source code too, because a volume would keep its changes from arriving.
func (p writtenPath) canBeVolume() bool {
	if p.isFile() {
		return false
	}
	if p.isAnonymous() {
		return true
	}
	return uploadDirRE.MatchString(p.Path) || !compose.HasSourceCode(filepath.Join(p.project, p.localPath()))
}

func (p writtenPath) container() string { return fmt.Sprintf("%s/%d", p.service, p.Number) }

// containerLabel tells a kept container from the current one of its replica.
func (p writtenPath) containerLabel() string {
	if p.OneOff {
		return p.container() + " (run)"
	}
	if p.Kept {
		return p.container() + " (previous)"
	}
	return p.container()
}

// separateDirectory returns where the copies of a container overwrite no others.
func (p writtenPath) separateDirectory() string {
	if p.Kept && !p.OneOff {
		return fmt.Sprintf("./%s-%d-previous-files", p.service, p.Number)
	}
	return fmt.Sprintf("./%s-%d-files", p.service, p.Number)
}

func (p writtenPath) describe() string {
	if p.Files == 1 {
		return fmt.Sprintf("%s: %s", p.containerLabel(), displayPath(p.Newest))
	}

	count := cli.Plural(p.Files, "file")
	if p.Files >= api.MaxWrittenFiles {
		count = "at least " + count
	}
	return fmt.Sprintf("%s: %s in %s, such as %s", p.containerLabel(), count, displayPath(p.Path),
		displayPath(strings.TrimPrefix(p.Newest, p.Path+"/")))
}

// localSource returns the source of the mount. An anonymous volume gets a new directory, which can be imported before
// the next container starts.
func (p writtenPath) localSource() string {
	if p.isAnonymous() {
		return "./" + compose.AnonymousVolumeName(p.service, p.Target)
	}
	return p.Source
}

// localPath returns where the files belong on this machine.
func (p writtenPath) localPath() string {
	return p.localSource() + strings.TrimPrefix(p.Path, p.Target)
}

// fromCurrentDirectory converts a path of the Compose file for the user's shell.
func (p writtenPath) fromCurrentDirectory(local string) string {
	if p.project == "." || filepath.IsAbs(local) || strings.HasPrefix(local, "~") {
		return local
	}

	joined := filepath.Join(p.project, local)
	if filepath.IsLocal(joined) {
		return "./" + joined // it must not look like a flag or a container
	}
	return joined
}

// copyCommand copies the content of a directory, because the local one may exist.
// The copy goes into the directory apart, if that is set.
func (p writtenPath) copyCommand(apart string) string {
	from, to := p.container()+":"+p.Path, p.localPath()
	if apart != "" {
		to = apart + p.Path
	}
	if !p.isFile() {
		from += "/."
	}

	cp := "orchctl cp"
	if p.Kept {
		cp += " --previous"
	}

	command := fmt.Sprintf("%s %s %s", cp, shellWord(from), shellWord(p.fromCurrentDirectory(to)))
	if parent := to[:max(0, strings.LastIndex(to, "/"))]; len(parent) > len(p.localSource()) || apart != "" {
		return fmt.Sprintf("mkdir -p %s && %s", shellWord(p.fromCurrentDirectory(parent)), command)
	}
	return command
}

// mount returns the entry of a Compose file that makes the directory a volume.
func (p writtenPath) mount() string {
	if volumeByNameRE.MatchString(p.localPath()) && volumeByNameRE.MatchString(p.Path) {
		return p.localPath() + ":" + p.Path
	}
	return fmt.Sprintf("{type: bind, source: %s, target: %s, x-orch: {as: volume}}",
		composeValue(p.localPath()), composeValue(p.Path))
}

// explainHidden returns the warning for files that a new volume at target does not get.
func (p writtenPath) explainHidden(target string) string {
	content := "/."
	if p.isFile() {
		content = ""
	}

	inContainer := shellWord(p.container() + ":" + p.Path + content)
	local := shellWord("./" + path.Base(p.Path) + "-previous")
	return fmt.Sprintf("warning: the new volume at %s starts without %s, which %s has written\n"+
		"  The container is kept for 7 days. To add its files to the volume, run this after the update:\n"+
		"    orchctl cp --previous %s %s && orchctl cp %[5]s%s %s\n",
		displayPath(target), displayPath(p.Newest), p.container(),
		inContainer, local, content, shellWord(p.service+":"+p.Path))
}

func isUnprintable(r rune) bool { return !unicode.IsPrint(r) }

func displayPath(p string) string {
	if strings.ContainsFunc(p, isUnprintable) {
		return strconv.Quote(p)
	}
	return p
}

var plainShellWordRE = regexp.MustCompile(`^(~/)?[\w./:-]+$`)

// shellWord quotes a path. It has a placeholder for one that cannot be pasted.
func shellWord(word string) string {
	if plainShellWordRE.MatchString(word) {
		return word
	}
	if strings.ContainsFunc(word, isUnprintable) {
		return "PATH"
	}
	if rest, inHome := strings.CutPrefix(word, "~/"); inHome {
		return "~/" + shellWord(rest)
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// composeValue quotes a path for YAML, and keeps Compose from expanding variables in it.
func composeValue(p string) string {
	if plainWordRE.MatchString(p) {
		return p
	}
	return strings.ReplaceAll(strconv.Quote(p), "$", "$$")
}
