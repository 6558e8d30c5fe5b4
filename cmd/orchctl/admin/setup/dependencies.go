package setup

import (
	"context"
	_ "embed"
	"os"
	"slices"
	"strings"
)

//go:embed package_manager.sh
var packageManagerScript string

// exitLocked is the exit code of package_manager.sh when it has waited for a lock in vain.
const exitLocked = 75

// enginePackages are the names of the Docker Engine, in order of preference.
var enginePackages = map[string][]string{"deb": {"docker.io", "docker-ce"}, "rpm": {"moby-engine", "docker", "docker-ce"}}

// findDependencies decides what to install before orch. It only refreshes the package lists.
func (r *runner) findDependencies(ctx context.Context, m *machine, wireGuard bool) {
	if m.format == "" || m.unprivileged {
		return
	}

	if wireGuard && m.wireGuardSupport == "installable" {
		m.packages = []string{"wireguard-go"}
	}

	hasDependencies := m.docker && isUsableRestic(m.restic) && len(m.wanted) == 0
	if len(m.packages) == 0 && (m.isMember() || hasDependencies) {
		return
	}

	r.progress(m, "reading the package lists; this waits for running updates")
	defer r.reportStep(m, "reading the package lists")()

	args := slices.Concat([]string{m.format, "docker-cli", "restic"}, enginePackages[m.format], m.wanted)
	out, err := m.run(ctx, nil, packageManagerScript+`list_available "$@"`, args...)
	if err != nil {
		m.reportPackageError(err, "cannot read the package lists: correct the repository, until "+m.refreshCommand()+" succeeds")
	} else if !m.isMember() {
		versions := parseLines(string(out))
		if _, err := os.Stat(resticArchive(r.cfg.Packages, m.platform().arch)); err == nil {
			delete(versions, "restic") // an offline machine may list a package that it cannot download
		}
		m.choosePackages(versions)
	}
}

// choosePackages names what is only recommended too, because some images install no such packages.
func (m *machine) choosePackages(versions map[string][]string) {
	available := func(name string) bool { return len(versions[name]) > 0 }
	if !m.docker {
		names := enginePackages[m.format]
		switch i := slices.IndexFunc(names, available); {
		case i < 0 && m.format == "rpm":
			m.report("its repositories have no Docker Engine: add Docker's with %s", m.asRoot("dnf -y install dnf-plugins-core",
				"dnf config-manager --add-repo https://download.docker.com/linux/rhel/docker-ce.repo"))
		case i < 0:
			m.report("apt finds no docker.io: correct what %s reports; on Ubuntu, run %s", m.refreshCommand(), m.asRoot("add-apt-repository -y universe"))
		case names[i] == "docker.io" && available("docker-cli"):
			m.packages = append(m.packages, names[i], "docker-cli")
		default:
			m.packages = append(m.packages, names[i])
		}
	}

	for _, name := range m.wanted {
		if available(name) {
			m.packages = append(m.packages, name)
		}
	}

	switch {
	case isUsableRestic(m.restic):
	case m.localRestic:
		m.report("%s is not restic 0.14 or newer: run %s, or remove it", resticPath, m.asRoot(resticPath+" self-update"))
	case slices.ContainsFunc(versions["restic"], isUsableRestic):
		m.packages = append(m.packages, "restic")
	default:
		m.uploadRestic = true
	}
}

// downloadDependencies is the last check, because it takes time and space in the package cache.
func (r *runner) downloadDependencies(ctx context.Context) {
	forEach(r.machines, func(m *machine) error {
		if len(m.packages) == 0 {
			return nil
		}

		names := strings.Join(m.packages, " ")
		r.progress(m, "downloading "+names)
		defer r.reportStep(m, "downloading the packages")()

		_, err := m.run(ctx, nil, packageManagerScript+`download_packages "$@"`, append([]string{m.format}, m.packages...)...)
		if err != nil && !strings.Contains(err.Error(), "dpkg --configure -a") { // install.sh runs that
			m.reportPackageError(err, "packages cannot be downloaded, or conflict with installed ones: check the network, and run "+m.installCommand(names))
		}

		return nil
	})

	r.restic = map[string][]byte{}
	for _, m := range r.machines {
		arch := m.platform().arch
		if _, tried := r.restic[arch]; m.uploadRestic && !tried {
			r.progress(m, "downloading restic "+resticVersion+" to this computer")
			done := r.reportStep(m, "downloading restic")
			var err error
			if r.restic[arch], err = fetchRestic(ctx, r.cfg.Packages, arch); err != nil {
				m.report("it needs restic 0.14 or newer, and %v", err)
			}
			done()
		}
	}
}

func (m *machine) reportPackageError(err error, problem string) {
	if exitCode(err) == exitLocked {
		problem = "another program has locked the packages for ten minutes: wait until it ends; on a new machine, run " +
			m.asRoot("cloud-init status --wait")
	}
	m.report("%s\n    %v", problem, err)
}

func (m *machine) refreshCommand() string {
	return m.asRoot(map[string]string{"deb": "apt-get update", "rpm": "dnf makecache"}[m.format])
}

// installCommand returns a command that asks before it removes anything.
func (m *machine) installCommand(names string) string {
	if m.format == "rpm" {
		return m.asRoot("dnf install --allowerasing " + names)
	}
	return m.asRoot("apt-get update", "apt-get install "+names)
}
