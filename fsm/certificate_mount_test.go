package fsm

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

const (
	mailHost = "mail.example"
	dayMS    = 24 * 3600 * 1000
)

func withCertificate(spec appspec.Spec, host string) appspec.Spec {
	spec.Certificates = []appspec.CertificateMount{{Host: host, Target: "/etc/tls", Reload: "SIGHUP"}}
	return spec
}

func certificateMountSamples() map[string]Command {
	return map[string]Command{
		"05-put-service-certificates": PutService{Spec: withCertificate(appspec.Spec{Name: "mail", Image: "mail"}, mailHost)},
		"194-report-certificate-change": ReportCertificateChange{
			Node: "n1", Service: "mail", Number: 1, Created: 7, Generation: 2,
		},
	}
}

func certificateMountSnapshot() *State {
	r := Revision{Number: 1, Build: 1, Spec: withCertificate(appspec.Spec{Name: "mail", Image: "mail"}, mailHost)}
	s := downContainerSnapshot()
	s.Services = append(s.Services, Service{Name: "mail", Spec: r.Spec, Revisions: []Revision{r}})
	slices.SortFunc(s.Services, func(a, b Service) int { return strings.Compare(a.Name, b.Name) })
	s.Containers[0].CertificateChanged = true
	return s
}

// mailCluster has the project shop with shop.example, and the isolated project staging, which asks for mailHost.
func mailCluster(t *testing.T) *State {
	s := projectCluster(t)
	s = mustApply(t, s, SetLevel{Level: SafeDefaultsLevel, Seen: s.Applied})
	return mustApply(t, s, PutService{Spec: withCertificate(isolatedSpec("staging", "mail"), mailHost)})
}

func pairOf(name string, from, days int64) KeyPair {
	return KeyPair{Chain: []byte(name), Key: "sealed", From: from, Until: from + days*dayMS}
}

func withACME(t *testing.T, s *State) *State {
	return mustApply(t, s, SetACME{ACME: ACME{Directory: "https://acme.example", Key: "k"}})
}

func withIssued(t *testing.T, s *State, host string, pair KeyPair) *State {
	return mustApply(t, mustApply(t, s, BeginOrder{Name: host, Tries: 1}), EndOrder{Name: host, Pair: pair})
}

func withScopedUser(t *testing.T, s *State, hosts ...string) *State {
	project, _ := s.Project("staging")
	s = mustApply(t, s, PutProject{Name: "staging", Isolated: true, Base: project.Index,
		Settings: ProjectSettings{Hosts: hosts}})
	return mustApply(t, s, Grant{User: User{Name: "ci", Role: RoleDeploy, Key: "k", Projects: "staging"}})
}

func mountedChain(s *State, now int64) string {
	c, _ := s.MountedCertificate("staging", mailHost, now)
	return string(c.Pair.Chain)
}

func TestFirstStartWaitsForItsCertificate(t *testing.T) {
	s := mailCluster(t)
	place := Place{Service: "staging-mail", Number: 1, Node: "n1", Port: 8100}
	expectWait := func(want string, wantBlocked bool) {
		t.Helper()
		sv, _ := s.Service("staging-mail")
		if wait, blocked := s.DependencyWait(sv); !strings.Contains(wait, want) || blocked != wantBlocked {
			t.Errorf("wait = %q, blocked = %t, want %q and %t", wait, blocked, want, wantBlocked)
		}
		if err := applyError(s, place); !errors.Is(err, ErrStale) {
			t.Errorf("placing it: %v, want a refusal", err)
		}
	}

	expectWait("orchctl cert auto", true)

	s = withACME(t, s)
	expectWait("waiting for the certificate for mail.example", false)
	if names := s.ACMENames(s.Stamp); !slices.Contains(names, mailHost) {
		t.Errorf("ordered names = %q, want %s among them", names, mailHost)
	}

	s = mustApply(t, s, BeginOrder{Name: mailHost, Tries: 1})
	s = mustApply(t, s, EndOrder{Name: mailHost, RetryAt: s.Stamp + dayMS, Reason: "no such name"})
	expectWait("no such name; fix that and run 'orchctl cert order mail.example'", true)

	s = mustApply(t, s, RequestCertificate{Name: mailHost})
	expectWait("waiting for the certificate for mail.example", false)

	s = mustApply(t, withIssued(t, s, mailHost, pairOf("issued", s.Stamp, 90)), place)

	// An expired certificate must not hold up the update that may be meant to fix it.
	s.Stamp += 100 * dayMS
	update := withCertificate(isolatedSpec("staging", "mail"), mailHost)
	update.Image = "newer"
	s = mustApply(t, s, PutService{Spec: update})
	if sv, _ := s.Service("staging-mail"); s.AwaitsDependency(sv) {
		t.Error("the update of a running service waits for a renewal")
	}
}

func TestContainersGetTheLatestUploadUntilShortlyBeforeItExpires(t *testing.T) {
	s := mailCluster(t)
	now := s.Stamp
	s = withIssued(t, s, mailHost, pairOf("issued", now, 90))
	s = mustApply(t, s, PutCertificate{Names: []string{"*.example"}, Pair: pairOf("wildcard", now, 30)})
	s = mustApply(t, s, PutCertificate{Names: []string{"a.example", mailHost}, Pair: pairOf("first", now, 20)})
	s = mustApply(t, s, PutCertificate{Names: []string{"b.example", mailHost}, Pair: pairOf("second", now, 10)})

	for after, want := range map[int64]string{
		0: "second", 10*dayMS - 1000: "first", 25 * dayMS: "wildcard", 40 * dayMS: "issued", 100 * dayMS: "issued",
	} {
		if got := mountedChain(s, now+after); got != want {
			t.Errorf("certificate after %d ms = %q, want %q", after, got, want)
		}
	}
}

func TestScopedUsersGetNoKeyForOtherHosts(t *testing.T) {
	for name, c := range map[string]struct {
		names, allowed []string
		wantWithheld   bool
	}{
		"its own host":             {[]string{mailHost}, nil, false},
		"another allowed host":     {[]string{"imap.example", mailHost}, []string{"imap.example"}, false},
		"a host of nobody yet":     {[]string{"imap.example", mailHost}, []string{mailHost}, true},
		"another project's host":   {[]string{mailHost, "shop.example"}, []string{mailHost, "shop.example"}, true},
		"a wildcard over the shop": {[]string{"*.example"}, []string{"*.example"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			s := withACME(t, mailCluster(t))
			s = mustApply(t, s, PutCertificate{Names: c.names, Pair: pairOf("uploaded", s.Stamp, 90)})
			if got := mountedChain(s, s.Stamp); got != "uploaded" {
				t.Fatalf("certificate without scoped users = %q, want the upload", got)
			}

			s = withScopedUser(t, s, c.allowed...)
			isWithheld, isOrdered := mountedChain(s, s.Stamp) == "", slices.Contains(s.ACMENames(s.Stamp), mailHost)
			if isWithheld != c.wantWithheld || isOrdered != c.wantWithheld {
				t.Fatalf("withheld = %t, ordered = %t, want %t", isWithheld, isOrdered, c.wantWithheld)
			}
			if !isWithheld {
				return
			}

			s = withIssued(t, s, mailHost, pairOf("issued", s.Stamp, 90))
			if got := mountedChain(s, s.Stamp); got != "issued" || !slices.Contains(s.ACMENames(s.Stamp), mailHost) {
				t.Errorf("certificate = %q, ordered = %q, want one of its own that is renewed", got, s.ACMENames(s.Stamp))
			}
		})
	}
}

func TestContainerFromBeforeAGrantMayHoldAWithheldKey(t *testing.T) {
	s := mailCluster(t)
	s = mustApply(t, s, PutCertificate{Names: []string{"*.example"}, Pair: pairOf("wildcard", s.Stamp, 90)})
	earlier := Container{Began: s.Stamp}
	s = withIssued(t, withScopedUser(t, s, mailHost), mailHost, pairOf("issued", s.Stamp, 90))

	if !s.MayHoldWithheldKey("staging", mailHost, earlier) {
		t.Error("a container from before the grant counts as safe")
	}
	if s.MayHoldWithheldKey("staging", mailHost, Container{Began: s.Stamp + 1}) {
		t.Error("a container from after the grant counts as unsafe")
	}
}

func TestCertificateTakesNoHostFromAnotherProject(t *testing.T) {
	s := mailCluster(t)
	job, blog := isolatedSpec("staging", "job"), privateSpec("blog", "blog")
	for name, c := range map[string]struct {
		put         PutService
		wantRefused bool
	}{
		"a free host":            {PutService{Spec: withCertificate(job, "new.example")}, false},
		"its project's key":      {PutService{Spec: withCertificate(job, mailHost)}, false},
		"its project's host":     {PutService{Spec: withRoute(job, mailHost, "/")}, false},
		"the shop's host":        {PutService{Spec: withCertificate(job, "shop.example")}, true},
		"below its wildcard":     {PutService{Spec: withCertificate(job, "a.cdn.example")}, true},
		"a wildcard above it":    {PutService{Spec: withCertificate(job, "*.example")}, true},
		"shared by name":         {PutService{Spec: withCertificate(job, "shop.example"), Share: true}, false},
		"staging's key":          {PutService{Spec: withCertificate(blog, mailHost)}, true},
		"a route on that key":    {PutService{Spec: withRoute(blog, mailHost, "/")}, true},
		"a route on another one": {PutService{Spec: withRoute(blog, "blog.example", "/")}, false},
	} {
		err := applyError(s, c.put)
		if errors.Is(err, ErrProjectConflict) != c.wantRefused || (err != nil && !strings.Contains(err.Error(), "--share")) {
			t.Errorf("%s: error = %v, want a refusal: %t", name, err, c.wantRefused)
		}
	}
}

func TestCertificateChangeLastsForOneGeneration(t *testing.T) {
	s := mailCluster(t)
	s = withIssued(t, s, mailHost, pairOf("issued", s.Stamp, 90))
	s = mustApply(t, s, Place{Service: "staging-mail", Number: 1, Node: "n1", Port: 8100})
	row := func() Container { return s.Rows("staging-mail")[0] }

	report := ReportCertificateChange{Node: "n1", Service: "staging-mail", Number: 1, Created: row().Created, Generation: 1}
	s = mustApply(t, s, report)
	if !row().CertificateChanged {
		t.Fatal("the report has not marked the row")
	}

	s = mustApply(t, s, Relaunch{Row: row().Row(), Node: "n1", Port: 8100})
	if err := applyError(s, report); row().CertificateChanged || !errors.Is(err, ErrStale) {
		t.Errorf("after a relaunch: marked = %t, a late report: %v, want neither to count", row().CertificateChanged, err)
	}
}
