package appspec

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
)

// CertificateMount gives containers the cluster's certificate for a host, as files in a directory.
type CertificateMount struct {
	Host   string `json:"host" yaml:"host"`
	Target string `json:"target" yaml:"target"`
	// Reload is the signal that a container gets after a renewal. Without one, the container is restarted.
	Reload string `json:"reload,omitempty" yaml:"reload,omitempty"`
}

// ReloadSignals are the values of CertificateMount.Reload. The list is closed, because a wrong signal would show
// only at the first renewal, months after the apply.
var ReloadSignals = []string{"SIGHUP", "SIGUSR1", "SIGUSR2"}

const maxCertificateMounts = 16

// CertificateHosts returns the normalized hosts whose certificates the containers get.
func (s Spec) CertificateHosts() (hosts []string) {
	for _, c := range s.Certificates {
		if host := NormalHost(c.Host); !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// AllHosts returns Hosts and CertificateHosts, which are the names that need a certificate. The caller must not
// modify the result.
func (s Spec) AllHosts() []string { return append(slices.Clip(s.Hosts), s.CertificateHosts()...) }

func (s Spec) checkCertificates(check func(ok bool, key string, value any, want string)) {
	if n := len(s.Certificates); n > maxCertificateMounts {
		check(false, "certificates", n, fmt.Sprintf("at most %d entries", maxCertificateMounts))
		return
	}

	for i, c := range s.Certificates {
		key := fmt.Sprintf("certificates[%d]", i)
		isName := ValidHost(c.Host) && !EndsInNumber(NormalHost(c.Host))
		check(isName, key+".host", strconv.Quote(c.Host), "a name such as mail.example.com")

		isClean := path.IsAbs(c.Target) && path.Clean(c.Target) == c.Target
		isDirectory := isClean && c.Target != "/" && !strings.ContainsAny(c.Target, ":,\x00\r\n")
		check(isDirectory, key+".target", strconv.Quote(c.Target),
			"the absolute path of a directory, such as /etc/tls, which gets fullchain.pem and privkey.pem")
		check(!isDirectory || !s.mountsIntoCertificate(i), key+".target", strconv.Quote(c.Target),
			"a directory of its own, with no other mount at or below it")

		check(c.Reload == "" || slices.Contains(ReloadSignals, c.Reload), key+".reload", strconv.Quote(c.Reload),
			"one of "+strings.Join(ReloadSignals, ", ")+"; omit it to restart the container at a renewal")
	}
}

// mountsIntoCertificate reports whether anything else is mounted at or below the target of Certificates[i].
func (s Spec) mountsIntoCertificate(i int) bool {
	targets := slices.Clone(s.Tmpfs)
	for _, v := range s.Volumes {
		targets = append(targets, v.Target)
	}
	for _, f := range s.Files {
		targets = append(targets, f.Target)
	}
	for _, m := range s.Mounts {
		targets = append(targets, m.Target)
	}
	for _, b := range s.Bundles {
		targets = append(targets, b.Target)
	}
	for other, c := range s.Certificates {
		if other != i {
			targets = append(targets, c.Target)
		}
	}

	return slices.ContainsFunc(targets, func(target string) bool {
		return strings.HasPrefix(path.Clean(target)+"/", s.Certificates[i].Target+"/")
	})
}
