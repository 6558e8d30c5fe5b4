package api

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"orch/fsm"
)

func TestPutReportsNamesThatKeepAnotherCertificate(t *testing.T) {
	old := []string{"a.test", "www.b.test"}
	for level, want := range map[int][]CertificateOverride{
		11: {{"a.test", old}, {"www.b.test", old}},
		12: {{"www.b.test", old}},
	} {
		v := &fsm.State{Level: level, Certificates: []fsm.Certificate{{Names: old, Own: true, Pair: fsm.KeyPair{Key: "old", Until: 365}}}}
		put := fsm.PutCertificate{Names: []string{"*.b.test", "a.test", "c.test"}, Pair: fsm.KeyPair{Chain: []byte("new"), Key: "new", Until: 90}}
		v, err := stateAfterPut(v, put)
		if err != nil {
			t.Fatal(err)
		}
		stored, _ := v.Certificate(put.Names...)
		got := certificateOverrides(v, stored, 1)
		if !reflect.DeepEqual(got, want) {
			t.Errorf("level %d: overrides = %v, want %v", level, got, want)
		}
		err = checkServed(stored, got)
		if level == 12 && err != nil {
			t.Errorf("level 12: err = %v, want none", err)
		}
		if level == 11 && (!errors.Is(err, fsm.ErrExists) || !strings.Contains(err.Error(), "not served for a.test because") || !strings.Contains(err.Error(), "'orchctl cert rm a.test www.b.test'")) {
			t.Errorf("level 11: err = %v, want one that names a.test and the certificate to remove", err)
		}
	}
}
