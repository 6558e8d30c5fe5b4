package compose

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"orch/agent/runner/bundles"
	"orch/fsm/lazyregexp"
)

// This file judges what a bind-mounted path is for, from its names and its content.

var (
	// fileNameRE matches the names that a missing path has if it was meant to be a file.
	fileNameRE = lazyregexp.New(`(?i).\.(conf|cnf|cfg|config|ini|toml|ya?ml|json|xml|properties|env|hcl|vcl|acl|template|tmpl|txt|log|` +
		`pem|crt|cert|key|pub|p12|jks|sh|sql|py|php|[cm]?js|ts|rb|lua|exs|html?|css|lock|db|sqlite3?|gz|zip|jar|war|png|ico|svg|sock)$|` +
		`^(Caddyfile|Corefile|Dockerfile|Gemfile|\.env(\..*)?|\.?htpasswd|\.htaccess)$`)
	placeholderRE = lazyregexp.New(`(?i)^(\.gitkeep|\.keep|\.gitignore|\.placeholder|\.empty|\.DS_Store|README(\.(md|txt|rst))?)$`)
	// stateFileRE matches the names that only a running program creates. A name that matches
	// databaseFileRE counts unless the file is text, as a DNS zone is.
	stateFileRE = lazyregexp.New(`^(PG_VERSION|ibdata1|aria_log_control|WiredTiger|appendonlydir|acme\.json|\.storage|\.[no]cdata|` +
		`\.minio\.sys|wp-content|node\.lock)$`)
	databaseFileRE = lazyregexp.New(`(?i)\.(db|sqlite3?|rdb|aof|ibd|mdb|mdf|ldb|bolt|duckdb)$`)

	dataNameRE = lazyregexp.New(`(?i)(^|[-_.])(\w*data|db|databases?|storage|store|uploads?|media|logs?|backups?|cache|files|` +
		`library|state|content|sessions?|tmp|output)($|[-_.])`)
	configNameRE = lazyregexp.New(`(?i)(^|[-_.])(conf|configs?|configuration|etc|settings|init|initdb|provisioning|dashboards|rules|` +
		`pipeline|certs?|ssl|tls|secrets|templates?|migrations?|migrate|sql|changelogs?|seeds?|fixtures|scripts|healthchecks|hooks|bin)($|[-_.])|\.d$`)
	codeNameRE     = lazyregexp.New(`(?i)^(src|code|html|htdocs|www|site|public|static|dist|docs|functions|frontend|backend)$`)
	configTargetRE = lazyregexp.New(`^(/usr/local)?/(etc|bin)(/|$)|^/docker-entrypoint|^/run/secrets|^/usr/share/nginx/|/htdocs$`)
	// statefulTargetRE matches the configuration directories in which programs keep their state.
	statefulTargetRE = lazyregexp.New(`^/config$|^/etc/(letsencrypt|pihole|gitlab|gitlab-runner|gitea|wireguard|openvpn)$|` +
		`^/(mattermost|var/www/html)/config$|/\.config(/|$)`)
	// dependencyDirRE matches the directories that a build fills.
	dependencyDirRE = lazyregexp.New(`^(node_modules|vendor|\.?venv|\.next|\.nuxt|target|_build|deps|bundle)$`)
)

// projectFiles are the files at the root of a program's source code.
var projectFiles = strings.Fields(`Dockerfile package.json go.mod requirements.txt pyproject.toml composer.json Gemfile Cargo.toml
	pom.xml build.gradle mix.exs`)

func looksLikeFile(source, target string) bool {
	return fileNameRE.MatchString(filepath.Base(source)) || fileNameRE.MatchString(path.Base(target))
}

// isStateFile reports whether a file or directory shows that a program keeps data there.
func isStateFile(file string) bool {
	if name := filepath.Base(file); !databaseFileRE.MatchString(name) || name == "Thumbs.db" {
		return stateFileRE.MatchString(name)
	}
	start := readStart(file, 512)
	return len(start) == 0 || bytes.IndexByte(start, 0) >= 0 || bytes.HasPrefix(start, []byte("REDIS"))
}

// dirPurpose is what the names of a mount say about its directory.
type dirPurpose int

const (
	purposeUnknown dirPurpose = iota
	purposeData
	purposeConfig
	purposeCode
)

func purposeOf(source, target string) dirPurpose {
	sourceName, targetName := filepath.Base(source), path.Base(target)
	switch {
	case statefulTargetRE.MatchString(target):
		return purposeUnknown
	case configTargetRE.MatchString(target) && !dataNameRE.MatchString(targetName), configNameRE.MatchString(targetName):
		return purposeConfig
	case dataNameRE.MatchString(targetName), strings.HasPrefix(target, "/var/lib/"):
		return purposeData
	case hasProjectFile(source), codeNameRE.MatchString(sourceName):
		return purposeCode
	case dataNameRE.MatchString(sourceName):
		return purposeData
	case configNameRE.MatchString(sourceName):
		return purposeConfig
	}
	return purposeUnknown
}

func hasProjectFile(dir string) bool {
	return slices.ContainsFunc(projectFiles, func(name string) bool { return isFile(filepath.Join(dir, name)) })
}

// dirContent is what a local directory holds. The zero value is an empty directory.
type dirContent struct {
	missing    bool
	occupied   bool   // it has more than placeholders
	tooLarge   bool   // for a bundle
	unreadable bool   // in whole or in part
	stateFile  string // the name of a file that shows data
	sqliteFile string // without a stateFile, the name of a file that has SQLite's header
}

func (c dirContent) hasData() bool { return c.stateFile != "" || c.sqliteFile != "" }

// isNeverCopied is true of .git, which changes when no file does, and of a dev cluster's keys and volumes.
func isNeverCopied(path string, e fs.DirEntry) bool {
	return e.Name() == ".git" || (!e.Type().IsRegular() && isDevCluster(path))
}

func (cr *converter) contentOf(dir *plannedDir) dirContent {
	if cr.input.WithoutMountContent {
		_, err := os.Stat(dir.path)
		return dirContent{missing: err != nil, occupied: err == nil}
	}
	return scanDirectory(dir.path, cr.volumesIn(dir))
}

// scanDirectory examines a directory without the subdirectories in except. It stops as soon as the
// directory is known to be too large or unreadable.
func scanDirectory(dir string, except []string) (c dirContent) {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) || isFile(dir) {
		return dirContent{missing: true}
	}

	const headerSize = 1024 // of a tar entry, with its padding
	entries, size := 0, int64(0)
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		file := filepath.Join(dir, name)
		switch {
		case err != nil || name == ".":
			return err
		case e.IsDir() && (isNeverCopied(file, e) || slices.Contains(except, file)):
			return fs.SkipDir
		case !e.IsDir() && placeholderRE.MatchString(e.Name()):
			return nil
		case slices.ContainsFunc(except, func(sub string) bool { return isInside(file, sub) }):
			return nil
		}

		var start fileStart
		if e.Type().IsRegular() {
			if start, err = readFileStart(file); err != nil {
				return err
			}
		}

		entries++
		size += start.size
		if c.stateFile == "" {
			c.noteData(file, name, e, start)
		}

		c.tooLarge = entries >= bundles.MaxEntries || size+int64(entries)*headerSize > bundles.MaxSize
		if c.tooLarge {
			return fs.SkipAll
		}

		return nil
	})

	c.unreadable = err != nil
	c.occupied = entries > 0 || c.unreadable
	return c
}

// noteData records an entry that shows data, unless it belongs to a dependency.
func (c *dirContent) noteData(file, name string, e fs.DirEntry, start fileStart) {
	isState := isStateFile(file)
	mayBeSQLite := start.hasSQLiteHeader || e.Type() == fs.ModeSymlink
	isFirstDatabase := c.sqliteFile == "" && mayBeSQLite && isSQLite(file)
	if !isState && !isFirstDatabase {
		return
	}

	if slices.ContainsFunc(strings.Split(name, "/"), dependencyDirRE.MatchString) {
		return
	}
	if isState {
		c.stateFile = e.Name()
	} else {
		c.sqliteFile = e.Name()
	}
}

// fileStart is what a scan learns by opening a regular file once.
type fileStart struct {
	size            int64
	hasSQLiteHeader bool
}

func readFileStart(file string) (fileStart, error) {
	f, err := bundles.OpenRegular(file)
	if err != nil {
		return fileStart{}, err
	}
	defer f.Close()

	info, err := f.Stat()
	if err != nil {
		return fileStart{}, err
	}

	var header [len(sqliteMagic)]byte
	n, _ := f.Read(header[:]) // packing reports an error
	return fileStart{info.Size(), string(header[:n]) == sqliteMagic}, nil
}

// isInside reports whether p lies below dir.
func isInside(dir, p string) bool {
	rel, ok := relativeTo(dir, p)
	return ok && rel != "."
}
