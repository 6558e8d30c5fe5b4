package server

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Unsealer decrypts the secret values of a spec, so that those of a preview can be compared with its parent's.
type Unsealer interface {
	Unseal(s appspec.Spec) (appspec.Spec, error)
}

var (
	// urlRE matches a URL within a text, and captures its scheme, credentials, hosts and the rest.
	urlRE = regexp.MustCompile(`([a-zA-Z][a-zA-Z0-9+._-]*)://(?:([^\s/]*)@)?([^\s/?#;"']+)([^\s"']*)`)
	// nameParameterRE matches a parameter that stands for the path or the user, as in JDBC.
	nameParameterRE = regexp.MustCompile(`(?i)[?&;](?:(dbname|database|databaseName|db)|user|username)=([^&;#]*)`)
	// otherSchemeRE matches the schemes that are known not to be a database's. orch cannot list those that are.
	otherSchemeRE = regexp.MustCompile(`(?i)^(https?|wss?|grpcs?|smtps?|submission|imaps?|ldaps?|s?ftps?|ssh|git|s3|gs|file|unix|udp|syslog|statsd)(\+.*)?$`)
	databaseKeyRE = regexp.MustCompile(`(?i)database|(^|[._])db(_|$)`)
)

// databaseURL is a URL in a spec. It may contain a password.
type databaseURL struct{ key, url, user, hosts, path string }

// newDatabaseURL converts a match of urlRE.
func newDatabaseURL(key string, match []string) databaseURL {
	u := databaseURL{key: key, url: match[0], hosts: match[3], path: match[4]}
	u.user, _, _ = strings.Cut(match[2], ":")
	if i := strings.IndexAny(u.path, "?#;"); i >= 0 {
		u.path = u.path[:i]
	}
	u.path = strings.Trim(u.path, "/")
	for _, m := range nameParameterRE.FindAllStringSubmatch(match[4], -1) {
		if m[1] != "" {
			u.path = cmp.Or(u.path, m[2])
		} else {
			u.user = cmp.Or(u.user, m[2])
		}
	}
	return u
}

// databaseIndex has the keys of URLs, by their database and then by each of their addresses.
type databaseIndex map[databaseName]map[databaseAddress]string

type databaseName struct{ user, path string }

type databaseAddress struct {
	host, port string
	anyPort    bool
}

func indexDatabases(urls []databaseURL) databaseIndex {
	index := databaseIndex{}
	for _, u := range slices.Backward(urls) { // the first key stays
		name := databaseName{u.user, u.path}
		if index[name] == nil {
			index[name] = map[databaseAddress]string{}
		}
		keys := index[name]
		for address := range strings.SplitSeq(u.hosts, ",") {
			host, port := splitURLHost(address)
			keys[databaseAddress{host: host, port: port}] = u.key
			keys[databaseAddress{host: host, anyPort: true}] = u.key
		}
	}
	return index
}

// keyOf returns the key of a URL of the same database, or "". An omitted port matches any.
func (index databaseIndex) keyOf(u databaseURL) string {
	keys := index[databaseName{u.user, u.path}]
	for address := range strings.SplitSeq(u.hosts, ",") {
		host, port := splitURLHost(address)
		wanted := databaseAddress{host: host, port: port, anyPort: port == ""}
		if key := cmp.Or(keys[wanted], keys[databaseAddress{host: host}]); key != "" {
			return key
		}
	}
	return ""
}

// splitURLHost returns the host in lower case, and the port if there is one.
func splitURLHost(address string) (host, port string) {
	if i := strings.LastIndexByte(address, ':'); i > strings.LastIndexByte(address, ']') {
		address, port = address[:i], address[i+1:]
	}
	return strings.ToLower(address), port
}

// databaseURLs returns the URLs in an unsealed spec that may be those of databases, also if they are given in parts.
func databaseURLs(spec appspec.Spec) (urls []databaseURL) {
	values := map[string]string{"command": strings.Join(slices.Concat(spec.Entrypoint, spec.Command), " "), "before": strings.Join(spec.Before, " ")}
	for _, variables := range []map[string]string{spec.Environment(), spec.SecretArgs} {
		maps.Copy(values, variables)
	}
	for _, f := range spec.Files {
		values["file "+f.Target] = f.Content
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		for _, m := range urlRE.FindAllStringSubmatch(values[key], -1) {
			isWholeValue := m[0] == values[key]
			if !otherSchemeRE.MatchString(m[1]) || (isWholeValue && databaseKeyRE.MatchString(key)) {
				urls = append(urls, newDatabaseURL(key, m))
			}
		}
	}
	return append(urls, databasesInParts(spec.Environment())...)
}

// leadsOutside reports whether a host of a URL is not one of the preview's own services.
func leadsOutside(v *fsm.State, preview fsm.Project, spec appspec.Spec, hosts string) bool {
	return slices.ContainsFunc(distinct(strings.Split(hosts, ",")), func(address string) bool {
		host, _ := splitURLHost(address)
		addr, _ := netip.ParseAddr(strings.Trim(host, "[]"))
		name := strings.TrimSuffix(host, ".orch")
		definesHost := func(entry string) bool { return strings.HasPrefix(strings.ToLower(entry), host+":") }
		if slices.ContainsFunc(spec.ExtraHosts, definesHost) {
			return true
		}

		isOwnAddress := host == "localhost" || addr.IsLoopback() || slices.Contains(spec.OwnNames(), name)
		isInPreview := v.NameStaysInside(preview.Name, name) || spec.Separated.Services[name] != ""
		if isOwnAddress || isInPreview {
			return false
		}

		// The names of the preview's file are recorded only after its first plan. One of the parent's file
		// is either among them, or leads nowhere unless that service is shared.
		if !v.NameStaysInside(preview.Preview.Parent, name) {
			return true
		}

		return slices.ContainsFunc(v.Services, func(sv fsm.Service) bool {
			mayCall := v.MayCall(fsm.Caller{Project: preview.Name}, &sv.Spec)
			return sv.Spec.Project != preview.Name && mayCall && mayResolveTo(v, name, sv)
		})
	})
}

// mayResolveTo reports whether a host name, used in another project, may mean a service or one of its replicas.
func mayResolveTo(v *fsm.State, name string, sv fsm.Service) bool {
	short, _, _ := strings.Cut(name, ".")
	if short == sv.Name || strings.HasPrefix(short, sv.Name+"-") {
		return true
	}
	return !v.IsIsolated(sv.Spec.Project) && slices.Contains(sv.Spec.Aliases, name)
}

// checkPreviewDatabase refuses a preview's spec that would use a database of its parent. The error never
// has the URL.
func checkPreviewDatabase(v *fsm.State, keys Unsealer, spec appspec.Spec) error {
	preview, _ := v.Project(spec.Project)
	if !preview.IsPreview() || v.PreviewSettingsOf(preview).SharedDatabase {
		return nil
	}

	plain, err := keys.Unseal(spec)
	outside := slices.DeleteFunc(databaseURLs(plain), func(u databaseURL) bool { return !leadsOutside(v, preview, spec, u.hosts) })
	if err != nil || len(outside) == 0 {
		return err
	}

	parents := v.ProjectServices(preview.Preview.Parent)
	for _, kept := range v.ProjectKeptEnv(preview.Preview.Parent) {
		parents = append(parents, fsm.Service{Spec: kept.Spec()})
	}

	index := indexDatabases(outside)
	for _, sv := range parents {
		theirs, err := keys.Unseal(sv.Spec)
		if err != nil {
			return fmt.Errorf("compare the database URLs with those of project %s: %w", sv.Spec.Project, err)
		}

		for _, their := range databaseURLs(theirs) {
			if key := index.keyOf(their); key != "" {
				return fmt.Errorf("%w: %s of service %s points to a database that project %s uses, so a migration in the preview would change its data: give the preview a database of its own, or ask an admin to run 'orchctl project set %[4]s --preview-shared-database'",
					fsm.ErrProjectConflict, key, spec.NameInFile(), sv.Spec.Project)
			}
		}
	}

	return nil
}
