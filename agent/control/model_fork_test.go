package control

import (
	"reflect"
	"slices"
	"unsafe"
)

// fork returns a copy of the cluster that runs on without affecting it. The users' unfinished commands are left out,
// and it elects a leader of its own, who remembers nothing anyway.
func (m *clusterModel) fork() *clusterModel {
	f := *m
	f.log, f.loops, f.stats, f.leader, f.deployment = nil, nil, nil, nil, nil
	copies := modelCopies{unsafe.Pointer(m): reflect.ValueOf(&f)}
	copies.detach(reflect.ValueOf(&f).Elem())
	f.log, f.loops, f.stats = slices.Clip(m.log), m.loops, newModelStats()
	f.pending = slices.DeleteFunc(f.pending, func(p *proposal) bool { return p.source == userSource })
	f.endTerm()
	f.electedAt = f.now
	return &f
}

// modelCopies maps pointers to their copies, so that a container and its node still share a directory.
type modelCopies map[unsafe.Pointer]reflect.Value

// detach replaces all that an addressable value refers to with copies. States and commands are immutable, and shared.
func (c modelCopies) detach(v reflect.Value) {
	isModel := func(t reflect.Type) bool { return t.PkgPath() == reflect.TypeFor[clusterModel]().PkgPath() }
	switch kind := v.Kind(); {
	case kind == reflect.Struct && isModel(v.Type()):
		for i := range v.NumField() {
			field := v.Field(i)
			c.detach(reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()) // it is unexported
		}
	case kind == reflect.Pointer && !v.IsNil() && isModel(v.Type().Elem()):
		copied, known := c[v.UnsafePointer()]
		if !known {
			copied = reflect.New(v.Type().Elem())
			c[v.UnsafePointer()] = copied
			copied.Elem().Set(v.Elem())
			c.detach(copied.Elem())
		}
		v.Set(copied)
	case kind == reflect.Slice && !v.IsNil():
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		for i := range v.Len() {
			c.detach(v.Index(i))
		}
	case kind == reflect.Map && !v.IsNil():
		copied := reflect.MakeMapWithSize(v.Type(), v.Len())
		element := reflect.New(v.Type().Elem()).Elem()
		for key, value := range v.Seq2() {
			element.Set(value)
			c.detach(element)
			copied.SetMapIndex(key, element)
		}
		v.Set(copied)
	}
}
