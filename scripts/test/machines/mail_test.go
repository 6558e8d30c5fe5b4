package machines_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/smtp"
	"net/textproto"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"orch/agent/lib/backoff"
	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// These values are also in testdata/mail.
const (
	mailHost     = "mail.example.com"
	mailPassword = "a-password-of-the-test"
)

// mailTimeout limits one session. A connection waits while Dovecot restarts.
const mailTimeout = 2 * time.Minute

// mailScenario's clients run in the test, so they have the address HostIP.
type mailScenario struct {
	*scenario
	tls *tls.Config // trusts only the ACME server's certificates
}

// TestMail runs Debian's Postfix and Dovecot from testdata/mail, and uses them through each of three machines.
func TestMail(t *testing.T) {
	s := &mailScenario{scenario: newScenario(t, testutil.ProofPackage(t))}
	s.deployMail()

	for i, m := range s.Machines {
		s.checkMailThrough(m, fmt.Sprintf("user%d@example.com", i))
	}
	s.logProgress("both servers see the client through every machine, and relay for no outsider")

	s.renewDuringLogins()
	s.runOn(s.Machines[0], "orchctl ps -p mail\norchctl cert list\norchctl events -p mail")
	s.expectNoImpairedNode()
}

func (s *mailScenario) deployMail() {
	out, err := exec.CommandContext(s.ctx, "./mail-image").Output()
	s.must(err)
	image, via := strings.TrimSpace(string(out)), s.Machines[0]

	var addresses []net.IP
	for _, m := range s.Machines {
		addresses = append(addresses, net.ParseIP(m.IP))
	}
	acme := testutil.ACMEAt(s.t, s.HostIP(), 80, 90*24*time.Hour, func(string) []net.IP { return addresses })
	s.tls = &tls.Config{ServerName: mailHost, RootCAs: acme.Roots}

	s.waitForCluster()
	load := exec.CommandContext(s.ctx, "bash", "-o", "pipefail", "-c",
		"docker save $0 | docker exec -i $1 docker load -q", image, via.Name)
	if out, err := load.CombinedOutput(); err != nil {
		s.t.Fatalf("load %s: %v: %s", image, err, out)
	}

	for _, name := range []string{"compose.yaml", "main.cf", "master.cf", "dovecot.conf"} {
		s.must(machines.CopyFile(s.ctx, "testdata/mail/"+name, via.Name, "/srv/"+name))
	}
	s.must(machines.CopyFile(s.ctx, acme.CA, via.Name, "/srv/acme.pem"))

	s.runOn(via, fmt.Sprintf(`orchctl cert auto %s --ca /srv/acme.pem --agree
orchctl push %s
chmod 644 /srv/*.cf /srv/dovecot.conf
IMAGE=%[2]s orchctl apply -f /srv/compose.yaml --yes --wait 10m 2>&1`, acme.Directory, image))
	s.logProgress("the mail servers are deployed")
}

// checkMailThrough sends a message to a new user through a machine, reads it there, and tries to relay.
func (s *mailScenario) checkMailThrough(m *machines.Machine, user string) {
	s.t.Helper()
	const elsewhere = "stranger@elsewhere.example"

	_, err := s.smtpSession(m, "25", func(c *smtp.Client) error { return offerMail(c, user, elsewhere) })
	if refusal, ok := errors.AsType[*textproto.Error](err); !ok || !strings.Contains(refusal.Msg, "Relay access denied") {
		s.t.Errorf("relaying through %s: %v, want it denied", m.Name, err)
	}

	_, err = s.smtpSession(m, "587", func(c *smtp.Client) error {
		return errors.Join(c.Auth(smtp.PlainAuth("", user, mailPassword, mailHost)), offerMail(c, user, elsewhere))
	})
	s.must(err)

	_, err = s.smtpSession(m, "25", func(c *smtp.Client) error { return sendMail(c, elsewhere, user) })
	s.must(err)
	s.waitBriefly(func() error {
		_, responses, err := s.imapSession(m, user)
		if err == nil && !strings.Contains(responses, "* 1 EXISTS") {
			err = fmt.Errorf("the inbox of %s lacks its message:\n%s", user, responses)
		}
		return err
	})

	client, name := regexp.QuoteMeta(s.HostIP()), regexp.QuoteMeta(user)
	s.awaitLogLine("postfix", `RCPT from unknown\[`+client+`\].*Relay access denied; from=<`+name+`>`)
	s.awaitLogLine("postfix", `client=unknown\[`+client+`\].*sasl_username=`+name)
	s.awaitLogLine("dovecot", `Logged in: user=<`+name+`>.* rip=`+client+`,`)
}

func (s *mailScenario) waitBriefly(condition func() error) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 3*time.Minute)
	defer cancel()
	s.must(testcluster.Poll(ctx, 500*time.Millisecond, condition))
}

func (s *mailScenario) awaitLogLine(service, pattern string) {
	s.t.Helper()
	s.waitBriefly(func() error {
		log, err := s.Machines[0].Exec(s.ctx, "orchctl logs -p mail --tail 200 "+service)
		if line := regexp.MustCompile(pattern).FindString(log); line != "" {
			s.t.Logf("%s: %s", service, line)
			return nil
		}
		return errors.Join(err, fmt.Errorf("the log of %s lacks %s:\n%s", service, pattern, log))
	})
}

// renewDuringLogins orders a new certificate while clients log in to both servers through every machine.
func (s *mailScenario) renewDuringLogins() {
	logins := map[string]func(*machines.Machine) (string, error){
		"Postfix": func(m *machines.Machine) (string, error) {
			return s.smtpSession(m, "587", func(c *smtp.Client) error {
				return c.Auth(smtp.PlainAuth("", "ann@example.com", mailPassword, mailHost))
			})
		},
		"Dovecot": func(m *machines.Machine) (string, error) {
			serial, _, err := s.imapSession(m, "ann@example.com")
			return serial, err
		},
	}

	first, err := logins["Postfix"](s.Machines[0])
	s.must(err)

	ctx, stop := context.WithCancel(s.ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()

	var finished atomic.Int64
	for server, logIn := range logins {
		for _, m := range s.Machines {
			clients.Go(func() {
				s.logInRepeatedly(ctx, server+" through "+m.Name, first, &finished, func() (string, error) { return logIn(m) })
			})
		}
	}

	s.runOn(s.Machines[0], "orchctl cert order "+mailHost)
	s.waitBriefly(func() error {
		if n, want := finished.Load(), int64(len(logins)*len(s.Machines)); n < want {
			return fmt.Errorf("%d of %d clients have logged in with the new certificate", n, want)
		}
		return nil
	})
	s.logProgress("both servers have the new certificate")
}

// logInRepeatedly fails the test at each failed login. It adds to finished once it has seen enough of a certificate
// other than first.
func (s *mailScenario) logInRepeatedly(ctx context.Context, what, first string, finished *atomic.Int64,
	logIn func() (serial string, err error)) {
	const enough = 10
	var withOld, withNew int
	var slowest time.Duration

	for backoff.Sleep(ctx, 100*time.Millisecond) {
		began := time.Now()
		serial, err := logIn()
		slowest = max(slowest, time.Since(began))

		switch {
		case err != nil:
			s.t.Errorf("a login to %s failed: %v", what, err)
		case serial == first:
			withOld++
		default:
			withNew++
			if withNew == enough {
				finished.Add(1)
			}
		}
	}

	s.t.Logf("%s: %d logins with the old certificate, %d with the new one; the slowest took %s",
		what, withOld, withNew, slowest.Round(time.Millisecond))
}

func dialMail(m *machines.Machine, port string) (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(m.IP, port), mailTimeout)
	if err != nil {
		return nil, err
	}
	return conn, conn.SetDeadline(time.Now().Add(mailTimeout))
}

func serialOf(state tls.ConnectionState) string {
	return state.PeerCertificates[0].SerialNumber.String()
}

// smtpSession calls use after STARTTLS, and returns the serial number of the server's certificate.
func (s *mailScenario) smtpSession(m *machines.Machine, port string, use func(*smtp.Client) error) (string, error) {
	conn, err := dialMail(m, port)
	if err != nil {
		return "", err
	}
	defer conn.Close()

	c, err := smtp.NewClient(conn, mailHost)
	if err != nil {
		return "", err
	}
	if err := c.StartTLS(s.tls); err != nil {
		return "", err
	}
	if err := use(c); err != nil {
		return "", err
	}

	state, _ := c.TLSConnectionState()
	return serialOf(state), c.Quit()
}

// offerMail finds out whether the server would accept a message, without sending one.
func offerMail(c *smtp.Client, from, to string) error {
	if err := c.Mail(from); err != nil {
		return err
	}
	return c.Rcpt(to)
}

func sendMail(c *smtp.Client, from, to string) error {
	if err := offerMail(c, from, to); err != nil {
		return err
	}

	w, err := c.Data()
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(w, "Subject: a test\r\n\r\nHello.\r\n")
	return errors.Join(err, w.Close())
}

// imapSession logs in over IMAPS and opens the inbox. It returns the serial number of the server's certificate.
func (s *mailScenario) imapSession(m *machines.Machine, user string) (serial, responses string, err error) {
	plain, err := dialMail(m, "993")
	if err != nil {
		return "", "", err
	}
	conn := tls.Client(plain, s.tls)
	text := textproto.NewConn(conn)
	defer text.Close()

	for _, command := range []string{"LOGIN " + user + " " + mailPassword, "SELECT INBOX", "LOGOUT"} {
		if err := text.PrintfLine("a %s", command); err != nil {
			return "", responses, err
		}

		for line := ""; !strings.HasPrefix(line, "a OK"); {
			line, err = text.ReadLine()
			responses += line + "\n"
			if err != nil || strings.HasPrefix(line, "a NO") || strings.HasPrefix(line, "a BAD") {
				return "", responses, errors.Join(err, fmt.Errorf("IMAP responses:\n%s", responses))
			}
		}
	}

	return serialOf(conn.ConnectionState()), responses, nil
}
