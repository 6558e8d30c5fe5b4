// Package webconfig reads the nginx and Apache configuration that a container mounts, and finds the address rules
// that every visitor passes behind the nodes' proxy, and the redirects that loop there. It does not see the files of
// the image, and it ignores what it does not understand.
package webconfig

import (
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Container is what a configuration depends on, apart from its files.
type Container struct {
	Image   string
	Command []string // with the entrypoint
	Env     map[string]string
	Port    int // that the proxy sends requests to
}

// File is a mounted text file.
type File struct {
	Path    string // in the container
	Content []byte
	// IsMount is set if the file is mounted by itself, and not as a part of a directory.
	IsMount bool
}

// Config collects the configuration files of one container.
type Config struct {
	container Container
	files     map[string]File
}

// New returns a configuration without files.
func New(c Container) *Config {
	return &Config{container: c, files: map[string]File{}}
}

const templateSuffix = `(\.(template|tmpl|tpl))?$`

var (
	// serverDirectoryRE matches the files in the directories that images have for a web server's configuration.
	serverDirectoryRE = regexp.MustCompile(
		`^/(etc|config|opt|opt/bitnami|usr/local|usr/local/etc)/(nginx|openresty|apache2?|httpd)/`)
	// loadedFileRE matches those of them that a server usually loads, although no mounted file includes them.
	loadedFileRE = regexp.MustCompile(`/sites-(enabled|available)/[^/.]+$|` +
		`/(nginx|httpd|apache2|(\w+\.d|templates|[\w-]+-(enabled|available|confs)|server_blocks|vhosts)/[^/]+)` +
		`\.conf` + templateSuffix)
	configFileRE = regexp.MustCompile(`\.(conf|inc)` + templateSuffix)
)

// Add adds a file, if it may be a part of the configuration.
func (c *Config) Add(f File) {
	mayBeIncluded := serverDirectoryRE.MatchString(f.Path) || configFileRE.MatchString(f.Path)
	if mayBeIncluded || c.isLoaded(f) || isHtaccess(f.Path) {
		c.files[f.Path] = f
	}
}

// isLoaded reports whether a server reads a file even if no mounted file includes it. That is not so for examples,
// unused snippets, or the configuration of another service in mounted source code.
func (c *Config) isLoaded(f File) bool {
	inServerDirectory := serverDirectoryRE.MatchString(f.Path)
	if f.IsMount && (inServerDirectory || configFileRE.MatchString(f.Path)) {
		return true
	}
	if inServerDirectory && loadedFileRE.MatchString(f.Path) {
		return true
	}
	return slices.ContainsFunc(c.container.Command, func(arg string) bool { return strings.Contains(arg, f.Path) })
}

func isHtaccess(file string) bool { return path.Base(file) == ".htaccess" }

// directive is a statement or a block of either server.
type directive struct {
	name  string // in lower case
	args  []string
	file  string
	line  int
	block []directive
}

func (d directive) arg(i int) string {
	if i >= len(d.args) {
		return ""
	}
	return d.args[i]
}

// Limits for files that nest or include each other without end.
const (
	maxDepth      = 32
	maxDirectives = 1 << 20
)

// loader replaces the includes of one server's files with their directives.
type loader struct {
	paths    []string
	parsed   map[string][]directive
	included map[string]bool
	count    int
}

// load returns the directives of each file that a server starts from.
func (c *Config) load(s server) (roots [][]directive) {
	l := loader{paths: slices.Sorted(maps.Keys(c.files)), parsed: map[string][]directive{}, included: map[string]bool{}}
	for _, file := range l.paths {
		l.parsed[file] = s.parse(file, string(c.files[file].Content))
	}

	expanded := map[string][]directive{}
	for _, file := range l.paths {
		if c.isLoaded(c.files[file]) || isHtaccess(file) {
			expanded[file] = l.expand(l.parsed[file], 0)
		}
	}

	for _, file := range l.paths {
		if len(expanded[file]) > 0 && !l.included[file] {
			roots = append(roots, expanded[file])
		}
	}
	return roots
}

// inlineBlocks do not change where their directives apply.
var inlineBlocks = []string{"http", "ifmodule", "ifdefine", "ifversion", "iffile", "requireany"}

func (l *loader) expand(directives []directive, depth int) (out []directive) {
	for _, d := range directives {
		l.count++
		if depth > maxDepth || l.count > maxDirectives {
			return out
		}

		switch {
		case d.name == "include" || d.name == "includeoptional":
			l.count += len(l.paths)
			for _, file := range l.paths {
				if file != d.file && matchesInclude(d.arg(0), file) {
					l.included[file] = true
					out = append(out, l.expand(l.parsed[file], depth+1)...)
				}
			}
		case slices.Contains(inlineBlocks, d.name):
			out = append(out, l.expand(d.block, depth+1)...)
		default:
			d.block = l.expand(d.block, depth+1)
			out = append(out, d)
		}
	}
	return out
}

// matchesInclude reports whether an include names a file. Only the image knows what a relative pattern is relative
// to, so it may match the end of any path.
func matchesInclude(pattern, file string) bool {
	pattern = path.Clean(pattern)
	if rest, ok := strings.CutPrefix(file, "/etc/nginx/templates/"); ok { // as in nginx's official image
		file = "/etc/nginx/conf.d/" + strings.TrimSuffix(rest, ".template")
	}
	if !path.IsAbs(pattern) {
		elements := strings.Split(file, "/")
		file = path.Join(elements[max(0, len(elements)-1-strings.Count(pattern, "/")):]...)
	}

	matches, _ := path.Match(pattern, file) // an invalid pattern matches nothing
	return matches
}

var variableRE = regexp.MustCompile(`\$\{\w+\}|\$\w+`)

// substitute replaces the container's variables, as Apache and the templates of nginx's images do.
func (c Container) substitute(text string) string {
	return variableRE.ReplaceAllStringFunc(text, func(reference string) string {
		if value, ok := c.Env[strings.Trim(reference, "${}")]; ok {
			return value
		}
		return reference
	})
}
