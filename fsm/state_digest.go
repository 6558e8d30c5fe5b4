package fsm

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"
)

// Digest returns a SHA-256 of all that a snapshot keeps. Unlike the bytes of a snapshot, it is the same for a
// nil list and an empty one. It can confirm a guess at a variable's value, so it must not leave the node without
// a key, and it may change with any version.
func (s *State) Digest() [sha256.Size]byte {
	hash := sha256.New()
	w := digestWriter{bufio.NewWriter(hash)}
	w.writeValue(reflect.ValueOf(s))
	w.Flush() // a hash never fails
	return [sha256.Size]byte(hash.Sum(nil))
}

// digestWriter encodes values so that two different ones of a type never give the same bytes.
type digestWriter struct{ *bufio.Writer }

func (w digestWriter) writeValue(v reflect.Value) {
	switch kind := v.Kind(); {
	case v.CanInt():
		w.writeNumber(uint64(v.Int()))
	case v.CanUint():
		w.writeNumber(v.Uint())
	case v.CanFloat() && v.IsZero(): // a snapshot may drop the sign
		w.writeNumber(0)
	case v.CanFloat():
		w.writeNumber(math.Float64bits(v.Float()))
	case kind == reflect.Bool:
		w.writeBool(v.Bool())
	case kind == reflect.String:
		w.writeText(v.String())
	case kind == reflect.Pointer:
		w.writeBool(v.IsNil())
		if !v.IsNil() {
			w.writeValue(v.Elem())
		}
	case kind == reflect.Slice, kind == reflect.Array:
		w.writeNumber(uint64(v.Len()))
		for i := range v.Len() {
			w.writeValue(v.Index(i))
		}
	case kind == reflect.Map && v.Type().Key().Kind() == reflect.String:
		w.writeMap(v)
	case kind == reflect.Struct:
		w.writeStruct(v)
	default: // TestDigestCoversEveryField finds such a field
		panic(fmt.Sprintf("the state has a %s, which Digest cannot encode", v.Type()))
	}
}

func (w digestWriter) writeMap(v reflect.Value) {
	keys := v.MapKeys()
	slices.SortFunc(keys, func(a, b reflect.Value) int { return strings.Compare(a.String(), b.String()) })
	w.writeNumber(uint64(len(keys)))
	for _, key := range keys {
		w.writeText(key.String())
		w.writeValue(v.MapIndex(key))
	}
}

func (w digestWriter) writeStruct(v reflect.Value) {
	for i := range v.NumField() {
		field := v.Type().Field(i)
		tag := field.Tag.Get("json")
		if tag == "-" || !field.IsExported() {
			continue
		}
		if field.Type.Kind() == reflect.Slice && strings.HasSuffix(tag, ",omitzero") {
			w.writeBool(v.Field(i).IsNil()) // nil has a meaning of its own, as in Spec.Uncounted
		}
		w.writeValue(v.Field(i))
	}
}

func (w digestWriter) writeText(text string) {
	if !utf8.ValidString(text) {
		text = string([]rune(text)) // replaces each invalid byte, as JSON does
	}
	w.writeNumber(uint64(len(text)))
	w.WriteString(text)
}

func (w digestWriter) writeBool(b bool) {
	if b {
		w.writeNumber(1)
	} else {
		w.writeNumber(0)
	}
}

func (w digestWriter) writeNumber(n uint64) { w.Write(binary.AppendUvarint(w.AvailableBuffer(), n)) }
