package compose

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/distribution/reference"

	"orch/fsm/lazyregexp"
)

// Build is an image that a Compose file can build.
type Build struct {
	Image string
	Tags  []string // further names of the image
	At    string   // the file, line and key, for messages
	// Optional is set if the image is only built when it cannot be pulled.
	Optional bool
	// NoSource says why an optional image cannot be built.
	NoSource string
	// Leak says why the image must not be built.
	Leak string
	// Needs are the images of earlier builds that it uses as additional contexts.
	Needs  []string
	Recipe Recipe
}

// Recipe is the input of 'docker build'. Equal recipes give the same image.
type Recipe struct {
	Context          string // a directory or a URL
	InlineDockerfile string
	Options          []BuildOption
	// Env has the values of build arguments and secrets, which must not be on a command line.
	Env []string
	// Platforms are those that the file allows; empty allows all.
	Platforms []string
	// Fresh are the flags that bypass the cache and the local base images.
	Fresh []BuildOption
}

// BuildOption is a flag of 'docker build'.
type BuildOption struct {
	Key   string // below build: in the file
	Flag  string
	Value string
}

// addBuild records the build of a service after those that it needs. Waiting are the services
// whose builds need this one.
func (cr *converter) addBuild(s types.ServiceConfig, waiting []string) {
	if cr.built[s.Name] { // many builds may need the same one
		return
	}
	defer func() { cr.built[s.Name] = true }()

	at := []string{"services", s.Name, "build"}
	b := Build{Image: cr.imageName(s), Tags: s.Build.Tags, At: cr.place(at...), Optional: !cr.isOnlyBuilt(s), Recipe: cr.buildRecipe(s)}
	for _, name := range slices.Sorted(maps.Keys(s.Build.AdditionalContexts)) {
		context := s.Build.AdditionalContexts[name]
		if service, ok := strings.CutPrefix(context, types.ServicePrefix); ok {
			other := cr.project.AllServices()[service]
			if other.Build == nil || service == s.Name || slices.Contains(waiting, service) {
				cr.addError(fmt.Sprintf("service %s must have a build that does not need this one", service), append(at, "additional_contexts", name)...)
				continue
			}
			cr.addBuild(other, append(slices.Clone(waiting), s.Name))
			b.Needs, context = append(b.Needs, cr.imageName(other)), "docker-image://"+cr.imageName(other)
		}
		b.Recipe.Options = append(b.Recipe.Options, BuildOption{"additional_contexts", "--build-context", name + "=" + context})
	}

	for _, name := range append([]string{b.Image}, b.Tags...) {
		if _, err := reference.ParseNormalizedNamed(name); (err != nil || strings.Contains(name, "@")) && (!b.Optional || name != b.Image) {
			cr.addError(fmt.Sprintf("cannot name the built image %q: expected NAME or NAME:TAG, with a name in lower case", name), at...)
		}
	}

	if b.NoSource = cr.missingSource(s); b.NoSource != "" && !b.Optional && !cr.input.NoBuild {
		cr.addError(b.NoSource, at...)
	}

	b.Leak = describeDevClusterIn(s.Build)

	i := slices.IndexFunc(cr.builds, func(other Build) bool { return SameImage(other.Image, b.Image) })
	switch {
	case i < 0:
		cr.builds = append(cr.builds, b)
	case reflect.DeepEqual(cr.builds[i].Recipe, b.Recipe):
		cr.builds[i].Tags, cr.builds[i].Optional = slices.Concat(cr.builds[i].Tags, b.Tags), cr.builds[i].Optional && b.Optional
	case b.NoSource == "" && !cr.input.NoBuild:
		cr.addError(fmt.Sprintf("image %s is also built with other settings (%s): give each build its own image name", b.Image, cr.builds[i].At), at...)
	}
}

// SameImage reports whether two names mean the same image, such as app and docker.io/library/app:latest.
func SameImage(a, b string) bool {
	if a == b {
		return true
	}
	first, errA := reference.ParseDockerRef(a)
	second, errB := reference.ParseDockerRef(b)
	return errA == nil && errB == nil && first.String() == second.String()
}

// isRemoteContext reports whether a build context is a Git repository or another URL.
func isRemoteContext(context string) bool {
	return strings.Contains(context, "://") || strings.HasPrefix(context, "git@") || strings.HasPrefix(context, "github.com/")
}

// dockerfilePath returns the Dockerfile as 'docker build' expects it: relative to a remote
// context, but not to a local one.
func dockerfilePath(b *types.BuildConfig) string {
	if isRemoteContext(b.Context) {
		return b.Dockerfile
	}
	path := joinPath(b.Context, cmp.Or(b.Dockerfile, "Dockerfile"))
	if lower := joinPath(b.Context, "dockerfile"); b.Dockerfile == "Dockerfile" && !isFile(path) && isFile(lower) {
		return lower // Docker accepts that name too
	}
	return path
}

// missingSource describes the first file that a service's build needs and that does not exist.
func (cr *converter) missingSource(s types.ServiceConfig) string {
	b := s.Build
	if !isRemoteContext(b.Context) {
		if info, err := os.Stat(b.Context); err != nil || !info.IsDir() {
			return fmt.Sprintf("the build context %s is not a directory: run apply in a checkout of the sources, or set image: to a published image", b.Context)
		}
		if b.DockerfileInline == "" && !isFile(dockerfilePath(b)) {
			return fmt.Sprintf("%s does not exist: run apply in a checkout of the sources, or set image: to a published image", dockerfilePath(b))
		}
	}

	for _, ref := range b.Secrets {
		secret := cr.project.Secrets[ref.Source]
		if _, set := cr.project.Environment[secret.Environment]; secret.Environment != "" && !set {
			return fmt.Sprintf("secret %s needs the variable %s, which is not set", ref.Source, secret.Environment)
		}
		if secret.Environment == "" && !isFile(secret.File) {
			return fmt.Sprintf("secret %s needs the file %q, which does not exist", ref.Source, secret.File)
		}
	}

	return ""
}

// dockerSettingRE matches the variables that change what the docker command itself does. A build
// argument with such a name cannot be passed in its environment.
var dockerSettingRE = lazyregexp.New(
	`^(PATH|HOME|TMPDIR|SSH_AUTH_SOCK|LD_PRELOAD|LD_LIBRARY_PATH|BUILDX_(BUILDER|CONFIG)|DOCKER_(HOST|CONTEXT|CONFIG|CERT_PATH|TLS|TLS_VERIFY|API_VERSION|BUILDKIT|DEFAULT_PLATFORM))$`)

func (cr *converter) buildRecipe(s types.ServiceConfig) Recipe {
	b := s.Build
	r := Recipe{Context: b.Context, InlineDockerfile: b.DockerfileInline, Platforms: b.Platforms}
	if s.Platform != "" {
		r.Platforms = []string{s.Platform}
	}

	add := func(key, flag string, values ...string) {
		for _, value := range values {
			if value != "" {
				r.Options = append(r.Options, BuildOption{key, flag, value})
			}
		}
	}

	if b.DockerfileInline != "" {
		add("dockerfile_inline", "--file", "-")
	} else {
		add("dockerfile", "--file", dockerfilePath(b))
	}

	for _, name := range slices.Sorted(maps.Keys(b.Args)) {
		switch value := b.Args[name]; {
		case value == nil: // the Dockerfile's default applies
		case dockerSettingRE.MatchString(name):
			add("args", "--build-arg", name+"="+*value)
		default:
			add("args", "--build-arg", name)
			r.Env = append(r.Env, name+"="+*value)
		}
	}

	for i, ref := range b.Secrets {
		secret, id := cr.project.Secrets[ref.Source], "id="+cmp.Or(ref.Target, ref.Source)
		if secret.Environment == "" {
			add("secrets", "--secret", csvField(id)+","+csvField("src="+secret.File))
			continue
		}
		variable := "ORCH_BUILD_SECRET_" + strconv.Itoa(i)
		add("secrets", "--secret", csvField(id)+",env="+variable)
		r.Env = append(r.Env, variable+"="+cr.project.Environment[secret.Environment])
	}

	for _, key := range slices.SortedFunc(slices.Values(b.SSH), func(a, b types.SSHKey) int { return cmp.Compare(a.ID, b.ID) }) {
		add("ssh", "--ssh", strings.TrimSuffix(key.ID+"="+key.Path, "="))
	}

	for _, name := range slices.Sorted(maps.Keys(b.Labels)) {
		add("labels", "--label", name+"="+b.Labels[name])
	}

	for _, name := range slices.Sorted(maps.Keys(b.Ulimits)) {
		u := b.Ulimits[name]
		add("ulimits", "--ulimit", fmt.Sprintf("%s=%d:%d", name, cmp.Or(u.Single, u.Soft), cmp.Or(u.Single, u.Hard)))
	}

	add("target", "--target", b.Target)
	add("network", "--network", b.Network)
	add("extra_hosts", "--add-host", slices.Sorted(slices.Values(b.ExtraHosts.AsList(":")))...)
	add("cache_from", "--cache-from", b.CacheFrom...)
	add("cache_to", "--cache-to", b.CacheTo...)
	add("entitlements", "--allow", b.Entitlements...)

	if b.Privileged {
		add("privileged", "--allow", "security.insecure")
	}
	if b.ShmSize > 0 {
		add("shm_size", "--shm-size", strconv.FormatInt(int64(b.ShmSize), 10))
	}

	r.Fresh = freshOptions(b)
	cr.noteAttestations(s)
	return r
}

func freshOptions(b *types.BuildConfig) (options []BuildOption) {
	if b.NoCache {
		options = append(options, BuildOption{"no_cache", "--no-cache", "true"})
	}
	if b.Pull {
		options = append(options, BuildOption{"pull", "--pull", "true"})
	}
	for _, stage := range b.NoCacheFilter {
		options = append(options, BuildOption{"no_cache_filter", "--no-cache-filter", stage})
	}
	return options
}

func (cr *converter) noteAttestations(s types.ServiceConfig) {
	for _, setting := range [][2]string{{"provenance", s.Build.Provenance}, {"sbom", s.Build.SBOM}} {
		if key, value := setting[0], setting[1]; value != "" && value != "false" {
			cr.addNote("ignored: the nodes get the image without attestations", "services", s.Name, "build", key)
		}
	}
}

// csvField quotes a field of a flag that docker parses as CSV.
func csvField(field string) string {
	if !strings.ContainsAny(field, `,"`) {
		return field
	}
	return `"` + strings.ReplaceAll(field, `"`, `""`) + `"`
}
