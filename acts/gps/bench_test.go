package gps

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// BenchmarkRemove measures the search that every upload pays for, and its worst cases.
func BenchmarkRemove(b *testing.B) {
	const size = 1 << 20
	noise := make([]byte, size)
	rand.NewChaCha8([32]byte{}).Read(noise)
	for name, file := range map[string][]byte{
		"noise":        noise,
		"zeros":        make([]byte, size),
		"near matches": bytes.Repeat([]byte("+1"), size/2),
		"PDF streams":  append([]byte("%PDF-"), bytes.Repeat([]byte("stream"), size/6)...),
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(size)
			for b.Loop() {
				Remove(file, testLimit)
			}
		})
	}
}
