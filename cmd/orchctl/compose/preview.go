package compose

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
)

// This file has what Input.Preview changes. The caller rewrites the specs.

// previewEnvFiles returns the env_file entries of a service, with the files of --env-file in the place
// of the project's .env, which probably has the parent's settings.
func (cr *converter) previewEnvFiles(s types.ServiceConfig) (files []types.EnvFile) {
	for _, f := range s.EnvFiles {
		if !samePath(f.Path, filepath.Join(filepath.Dir(cr.file), ".env")) {
			files = append(files, f)
			continue
		}
		for _, named := range cr.variables.files {
			files = append(files, types.EnvFile{Path: named, Required: true})
		}
		if !slices.ContainsFunc(cr.variables.files, func(named string) bool { return samePath(named, f.Path) }) {
			cr.addNote("a preview gets the files of --env-file instead of .env", "services", s.Name, "env_file")
		}
	}
	return files
}

// adaptToPreview decides whether the published main port of a service is a site, which gets a host.
func (cr *converter) adaptToPreview(n *serviceNetwork) {
	if n.declares("project") {
		cr.addError("a preview is one project: remove this key, and name the parent with -p", n.at("x-orch", "project")...)
	}

	// The hosts are replaced, so their variables need not be set.
	hosts, _ := n.extension["hosts"].([]any)
	for i := range hosts {
		if host, ok := hosts[i].(string); ok && !validSpec(appspec.Spec{Hosts: []string{host}}) {
			hosts[i] = strings.Join(append(splitList(host, "."), "unset.invalid"), ".")
		}
	}

	usesOtherProtocol := slices.ContainsFunc(n.incoming, func(a address) bool { return a.port == n.port && !slices.Contains(plainHTTPSchemes, a.scheme) })
	switch {
	case n.routed() || n.main == nil || n.main.loopback:
	case n.isAdminTool() && !n.main.asksFor(httpPort): // a firewall may guard its port, but not its host
		cr.addNote("left out of a preview, because this looks like a tool for developers; to give it a host, set x-orch: {hosts: [NAME]}", n.at("ports")...)
		n.mappings, n.main = nil, nil
	case n.isTCPByGuess() && n.looksLikeWeb(n.main) && !usesOtherProtocol:
		n.protocol = appspec.HTTP
	}
}
