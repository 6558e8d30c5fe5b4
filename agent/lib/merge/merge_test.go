package merge

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

func second(n int64) time.Time { return time.Unix(n, 0) }

func TestMergeEqualsSorting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var sources []Source[int64]
		var want []int64
		open := 0
		for _, items := range rapid.SliceOf(rapid.SliceOf(rapid.Int64Range(1, 50))).Draw(t, "sources") {
			slices.Sort(items)
			want = append(want, items...)
			source := Source[int64]{Items: func(yield func(int64) bool) {
				open++
				defer func() { open-- }()
				slices.Values(items)(yield)
			}}
			if len(items) > 0 {
				source.Start = second(rapid.Int64Range(0, items[0]).Draw(t, "start"))
			}
			sources = append(sources, source)
		}
		slices.Sort(want)
		want = want[:rapid.IntRange(0, len(want)).Draw(t, "taken")]
		var got []int64
		for item := range ByTime(sources, second) {
			if len(got) == len(want) {
				break
			}
			got = append(got, item)
		}
		if !slices.Equal(got, want) || open != 0 {
			t.Fatalf("merged = %v with %d sources left open, want %v and none", got, open, want)
		}
	})
}

func TestConsecutiveSourcesAreOpenedOneAtATime(t *testing.T) {
	var sources []Source[int64]
	open, most := 0, 0
	for i := range int64(1000) {
		sources = append(sources, Source[int64]{second(2 * i), func(yield func(int64) bool) {
			open++
			most = max(most, open)
			_ = yield(2*i) && yield(2*i+1)
			open--
		}})
	}
	if got := len(slices.Collect(ByTime(sources, second))); got != 2000 || most != 1 {
		t.Errorf("merged %d items with up to %d sources open, want 2000 and 1", got, most)
	}
}
