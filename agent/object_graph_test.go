package agent

import (
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"
)

// objectGraph is what a stopped node holds in the structs of this module, by field, such as
// "proxy.Proxy.stats". It cannot see the variables of functions and closures.
type objectGraph struct {
	sizes   map[string]int      // the elements of its maps and slices
	texts   map[string][]string // its strings
	skipped map[string]string
	seen    map[objectID]bool
}

type objectID struct {
	address unsafe.Pointer
	of      reflect.Type
	length  int // of a slice
}

// walkObjects follows everything that root refers to, except through the skipped fields.
func walkObjects(root any, skipped map[string]string) *objectGraph {
	g := &objectGraph{map[string]int{}, map[string][]string{}, skipped, map[objectID]bool{}}
	g.walk(reflect.ValueOf(root), "")
	return g
}

func (g *objectGraph) firstVisit(v reflect.Value) bool {
	id := objectID{address: v.UnsafePointer(), of: v.Type()}
	if v.Kind() == reflect.Slice {
		id.length = v.Len()
	}
	seen := g.seen[id]
	g.seen[id] = true
	return !seen && !v.IsNil()
}

func (g *objectGraph) walk(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.String:
		g.texts[field] = append(g.texts[field], v.String())
	case reflect.Interface:
		g.walk(v.Elem(), field)
	case reflect.Pointer:
		if g.firstVisit(v) {
			g.walk(v.Elem(), field)
		}
	case reflect.Map:
		if !g.firstVisit(v) {
			return
		}
		g.sizes[field] += v.Len()
		for key, value := range v.Seq2() {
			g.walk(key, field)
			g.walk(value, field)
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 { // a buffer
			return
		}
		if v.Kind() == reflect.Slice {
			if !g.firstVisit(v) { // versions of the state share their slices
				return
			}
			g.sizes[field] += v.Len()
		}
		for i := range v.Len() {
			g.walk(v.Index(i), field)
		}
	case reflect.Struct:
		g.walkStruct(v, field)
	}
}

func (g *objectGraph) walkStruct(v reflect.Value, field string) {
	t := v.Type()
	isOurs := strings.HasPrefix(t.PkgPath(), "orch/") || t.PkgPath() == "" || t.PkgPath() == "container/list"
	isPointer := t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer[")
	if !isOurs && !isPointer && t != reflect.TypeFor[sync.Map]() && t != reflect.TypeFor[atomic.Value]() {
		return
	}
	if !v.CanAddr() { // unexported fields can be read only through their address
		addressable := reflect.New(t).Elem()
		addressable.Set(v)
		v = addressable
	}
	switch container := v.Addr().Interface().(type) {
	case *sync.Map:
		for key, value := range container.Range {
			g.sizes[field]++
			g.walk(reflect.ValueOf([2]any{key, value}), field)
		}
		return
	case *atomic.Value:
		g.walk(reflect.ValueOf(container.Load()), field)
		return
	}
	if isPointer {
		g.walk(v.Addr().MethodByName("Load").Call(nil)[0], field)
		return
	}
	for i := range t.NumField() {
		name, value := t.String()+"."+t.Field(i).Name, v.Field(i)
		if _, skip := g.skipped[name]; skip {
			continue
		}
		if kind := value.Kind(); kind == reflect.String && field != "" { // the map or slice is of more interest
			name = field
		}
		g.walk(reflect.NewAt(value.Type(), value.Addr().UnsafePointer()).Elem(), name)
	}
}
