package api

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"orch/fsm"
)

func TestRepeatedUploadIsServedOrSaysWhyNot(t *testing.T) {
	pair := fsm.KeyPair{Chain: []byte("1"), Key: "k", Until: 90}
	first := fsm.PutCertificate{Names: []string{"a.test", "b.test"}, Pair: pair}
	second := fsm.PutCertificate{Names: []string{"a.test"}, Pair: fsm.KeyPair{Chain: []byte("2"), Key: "k", Until: 90}}
	renewed := first
	renewed.Pair.Chain = []byte("3")

	for _, level := range []int{fsm.SafeDefaultsLevel - 1, fsm.SafeDefaultsLevel} {
		v := &fsm.State{Level: level}
		put := func(c fsm.PutCertificate) (err error) {
			if v, err = stateAfterPut(v, c); err != nil {
				t.Fatal(err)
			}
			stored, _ := v.Certificate(c.Names...)
			if !reflect.DeepEqual(stored.Pair, c.Pair) {
				t.Errorf("level %d: pair = %+v, want %+v", level, stored.Pair, c.Pair)
			}
			return checkServed(stored, certificateOverrides(v, stored, 1))
		}

		if err := errors.Join(put(first), put(second)); err != nil {
			t.Fatal(err)
		}
		if err := put(first); (err == nil) != (level == fsm.SafeDefaultsLevel) {
			t.Errorf("level %d: err = %v, want one only below level %d", level, err, fsm.SafeDefaultsLevel)
		}
		if err := put(renewed); err != nil {
			t.Errorf("level %d: renewal: %v", level, err)
		}
	}
}

func TestListShowsUploadsThatReplaceACMECertificates(t *testing.T) {
	v := &fsm.State{Certificates: []fsm.Certificate{
		{Names: []string{"*.a.test"}, Uploaded: true, Pair: fsm.KeyPair{Until: 50}},
		{Names: []string{"www.a.test"}, Pair: fsm.KeyPair{Until: 90}},
	}}
	for now, want := range map[int64][]CertificateOverride{1: {{"www.a.test", []string{"*.a.test"}}}, 50: nil} {
		if got := certificateOverrides(v, v.Certificates[1], now); !reflect.DeepEqual(got, want) {
			t.Errorf("overrides at %d = %v, want %v", now, got, want)
		}
	}
}

func TestPutReportsNamesThatKeepAnotherCertificate(t *testing.T) {
	old := []string{"a.test", "www.b.test"}
	for level, want := range map[int][]CertificateOverride{
		11: {{"a.test", old}, {"www.b.test", old}},
		12: {{"www.b.test", old}},
	} {
		v := &fsm.State{Level: level, Certificates: []fsm.Certificate{{Names: old, Uploaded: true, Pair: fsm.KeyPair{Key: "old", Until: 365}}}}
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
