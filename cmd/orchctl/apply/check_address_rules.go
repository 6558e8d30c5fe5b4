package apply

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"orch/cmd/orchctl/apply/webconfig"
	"orch/fsm"
	"orch/fsm/appspec"
)

// checkAddressRules refuses a public service whose nginx or Apache restricts something to addresses that include the
// proxy's. Every visitor would pass that rule.
func (a *applier) checkAddressRules(file specFile, specs []appspec.Spec) error {
	var refusals []error
	for _, spec := range specs {
		if !isWeb(spec) {
			continue
		}

		config, imported := readWebConfig(file, spec)
		rule, found, err := config.FindOpenRule(a.nodeAddresses)
		if err != nil {
			return fmt.Errorf("service %s: compare its address rules with the nodes' addresses: %w", spec.Name, err)
		}
		if !found {
			continue
		}

		text := describeOpenRule(spec.NameInFile(), rule, imported)
		if a.projects.level < fsm.SafeDefaultsLevel { // a file that 1.0.0 accepts must still apply
			fmt.Fprintf(a.Stderr, "warning: %s\nAfter 'orchctl upgrade --finish', apply refuses this.\n", text)
			continue
		}
		refusals = append(refusals, errors.New(text))
	}

	return errors.Join(refusals...)
}

// readWebConfig returns the configuration that a service mounts, and those of its files that a volume imports.
func readWebConfig(file specFile, spec appspec.Spec) (config *webconfig.Config, imported []string) {
	config = webconfig.New(webconfig.Container{Image: spec.Image, Port: spec.WithDefaults().ContainerPort,
		Command: slices.Concat(spec.Entrypoint, spec.Command), Env: spec.Environment()})
	visitMountedFiles(spec, file.binds, func(f mountedFile) {
		config.Add(webconfig.File{Path: f.path, Content: f.content, IsMount: f.isMount})
		if f.isImported {
			imported = append(imported, f.path)
		}
	})
	return config, imported
}

func describeOpenRule(service string, rule webconfig.OpenRule, imported []string) string {
	text := fmt.Sprintf("service %s: %s:%d allows %s, which would admit every visitor, because requests reach %s "+
		"from the nodes' proxy, at an address such as %s. To check the visitor's own address, add these lines %s:\n"+
		"    %s\nIf the rule is only meant to admit a proxy, remove it instead.",
		service, rule.File, rule.Line, rule.Range, rule.Server, rule.Proxy, rule.Where, strings.Join(rule.Fix, "\n    "))
	if slices.Contains(imported, rule.File) {
		text += " If the service already runs, its volume has the file too: replace that with 'orchctl cp'."
	}
	return text
}

func (a *applier) nodeAddresses() (addresses []netip.Addr, err error) {
	ctx, cancel := a.requestContext()
	defer cancel()

	status, err := a.client.Status(ctx)
	for _, n := range status.Nodes {
		if ip, err := netip.ParseAddr(n.Addr); err == nil && n.Status != fsm.NodeLeft {
			addresses = append(addresses, ip.Unmap())
		}
	}
	return addresses, err
}
