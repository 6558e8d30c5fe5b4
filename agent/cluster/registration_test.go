package cluster

import (
	"reflect"
	"testing"

	"orch/fsm"
)

// Each field of a node's record is either reported by the node or kept from the state. With a field
// that is neither, the node would propose an update every second forever.
func TestRegistrationConverges(t *testing.T) {
	n := &registration{auth: newFounder(t, Config{}).Auth, cfg: Config{
		NodeID: "n1", Addr: "10.0.0.1", APIAddr: "10.0.0.1:7480", RaftAddr: "10.0.0.1:7481", GossipAddr: "10.0.0.1:7482", ProxyAddr: "10.0.0.1:80", Version: "v1",
	}}
	desired := n.desiredRecord()
	old := desired
	fields := reflect.ValueOf(&old).Elem()
	set := func(c reflect.Value) {
		switch c.Kind() {
		case reflect.String:
			c.SetString(string(fsm.NodeDead)) // valid as a status and as any other string
		case reflect.Bool:
			c.SetBool(true)
		case reflect.Int64:
			c.SetInt(7)
		case reflect.Uint64:
			c.SetUint(7)
		default:
			t.Fatalf("a field of kind %s: add a nonzero value for it here", c.Kind())
		}
	}
	for i := range fields.NumField() {
		if c := fields.Field(i); c.IsZero() {
			set(c)
		}
	}
	if n.isOutdated(old) {
		t.Errorf("a current record counts as outdated: %+v", old)
	}
	state := &fsm.State{Applied: 9, Nodes: []fsm.Node{old}}
	next, _, err := fsm.Apply(state, 10, 1, 8, fsm.PutNode{Node: desired})
	if err != nil || next.Nodes[0] != old || next.Changed != state.Changed {
		t.Errorf("the update changed fields that the node does not report: %+v, %v", next.Nodes, err)
	}
	for i := range fields.NumField() {
		name := fields.Type().Field(i).Name
		if reflect.ValueOf(desired).Field(i).IsZero() || name == "ID" {
			continue
		}
		was := fields.Field(i).Interface()
		set(fields.Field(i))
		if !n.isOutdated(old) {
			t.Errorf("a change of %s was not detected", name)
		}
		fields.Field(i).Set(reflect.ValueOf(was))
	}
}
