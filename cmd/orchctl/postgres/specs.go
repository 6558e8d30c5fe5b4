package postgres

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"embed"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"time"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
)

//go:embed image specs acts.yaml
var files embed.FS

// The values of restore_hint that are not the user's. 'orchctl backup restore' prints it.
const (
	scriptHint  = "sudo /usr/lib/orch/postgres/postgres recover --from {id}"
	dumpHint    = "orchctl postgres recover --from {id}"
	archiveHint = "orchctl postgres recover --at latest"
)

const replicationPassword = "PATRONI_REPLICATION_PASSWORD"

// builtInSpec returns a file of specs/ with an image.
func builtInSpec(name, image string) appspec.Spec {
	content, err := files.ReadFile("specs/" + name + ".yaml")
	specs, parseErr := specfile.Parse(name, fmt.Appendf(content, "\nimage: placeholder\n"))
	if err = cmp.Or(err, parseErr); err != nil {
		panic(err) // the file is part of the program
	}
	specs[0].Image = image
	return specs[0]
}

// newSpec returns the spec of db or etcd with the certificate, and with a new value for each password.
func newSpec(name, image string, certificate map[string]string, passwords ...string) appspec.Spec {
	spec := builtInSpec(name, image)
	spec.SecretEnv = maps.Clone(certificate)
	for _, variable := range passwords {
		password := make([]byte, 24)
		rand.Read(password)
		spec.SecretEnv[variable] = hex.EncodeToString(password)
	}
	return spec
}

// newCertificate returns the variables with one self-signed certificate, which identifies both services to each
// other. etcd accepts no other.
func newCertificate() (map[string]string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}

	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: dbAlias}, DNSNames: []string{"*.etcd.orch", "*.db.orch", "db.orch", "db"},
		// This machine's clock may be ahead of the nodes'.
		NotBefore: time.Now().AddDate(0, 0, -1), NotAfter: time.Now().AddDate(100, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}

	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyBytes, keyErr := x509.MarshalPKCS8PrivateKey(key)
	encode := func(kind string, der []byte) string {
		return base64.StdEncoding.EncodeToString(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}

	env := map[string]string{"TLS_KEY": encode("PRIVATE KEY", keyBytes), "TLS_CERT": encode("CERTIFICATE", certificate)}
	return env, cmp.Or(err, keyErr)
}

// updateDBSpec adds what an earlier db.yaml lacked. It keeps the rest, including the secrets, which are encrypted.
func updateDBSpec(spec appspec.Spec) appspec.Spec {
	current := builtInSpec(dbService, spec.Image)
	spec.ShmSize = cmp.Or(spec.ShmSize, current.ShmSize)
	if !slices.Contains(spec.Aliases, dbAlias) {
		spec.Aliases = append(spec.Aliases, dbAlias)
	}
	if _, found := spec.Volume(allDumps); !found {
		all, _ := current.Volume(allDumps)
		// A recovery loads app from the new dump, so that is made as often as the old one.
		if app, _ := spec.Volume(appDumps); app.Backup != nil {
			all.Backup.Every = cmp.Or(app.Backup.Every, all.Backup.Every)
		}
		spec.Volumes = append(spec.Volumes, all)
	}
	replaceHint(spec, dumpHint, "", scriptHint)
	return spec
}

// replaceHint sets the restore_hint of db if it is one of old, and reports whether it was. A hint that the user has
// put on another volume stands for all dumps.
func replaceHint(db appspec.Spec, hint string, old ...string) bool {
	isUsers := func(v appspec.Volume) bool {
		return v.Name != allDumps && v.Backup != nil && v.Backup.RestoreHint != ""
	}
	all, _ := db.Volume(allDumps)
	if all.Backup == nil || !slices.Contains(old, all.Backup.RestoreHint) {
		return false
	}
	usersHintApplies := all.Backup.RestoreHint == "" && slices.ContainsFunc(db.Volumes, isUsers)
	if usersHintApplies {
		return false
	}
	all.Backup.RestoreHint = hint
	return true
}

// actsSpec returns acts.yaml with the database. Its volume only holds uploads in progress, so each node has its own.
// The volume is renamed so that the cluster remembers where the SQLite data is. Only the readiness check depends on
// the database, so that a failover replaces no container.
func actsSpec(file []byte, url string) (appspec.Spec, error) {
	specs, err := specfile.Parse("acts.yaml", file)
	if err != nil {
		return appspec.Spec{}, err
	}
	spec := specs[0]
	env := map[string]string{"ACTS_PHOTOS": "database"}
	maps.Copy(env, spec.Env)
	spec.Env, spec.SecretEnv = env, map[string]string{"ACTS_DATABASE": url}
	for i, v := range spec.Volumes {
		if v.Name == "acts" {
			spec.Volumes[i].Name, spec.Volumes[i].Scope = "acts-uploads", appspec.ScopeNode
		}
	}
	spec.Health.Path, spec.Ready = "/api/v1/_live", &appspec.Probe{Path: "/api/v1/_ready"}
	return specfile.Normalize(spec), nil
}
