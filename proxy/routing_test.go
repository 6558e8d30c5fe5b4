package proxy

import (
	"reflect"
	"testing"
)

// SetTable ignores a table in which only a field that sameService lacks has changed.
func TestSameServiceComparesEveryFlag(t *testing.T) {
	for _, field := range reflect.VisibleFields(reflect.TypeFor[Service]()) {
		if field.Type.Kind() != reflect.Bool {
			continue
		}

		var changed Service
		reflect.ValueOf(&changed).Elem().FieldByIndex(field.Index).SetBool(true)
		if sameService(Service{}, changed) {
			t.Errorf("sameService ignores %s", field.Name)
		}
	}
}
