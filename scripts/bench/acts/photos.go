package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
)

// compareRounds is the number of rounds of comparePhotos. Each round measures both stores.
const compareRounds = 5

// comparePhotos compares storing 300 KiB photos in the database with storing them in a directory.
// It alternates between two processes that share one PostgreSQL server and reports the median of
// the per-round ratios.
func comparePhotos(ctx context.Context, o options, out io.Writer, dir string, p *postgresServer) error {
	var servers [2]*actsServer
	for i, args := range [][]string{nil, {"--photos", "database"}} {
		s, err := startActs(ctx, o.binary, filepath.Join(dir, fmt.Sprintf("photos%d", i)), p, args...)
		if err != nil {
			return err
		}
		defer s.stop()
		servers[i] = s
		if err := s.postAct(ctx, http.DefaultClient, int64(2_000_000+i), "posts", randomBase64(300<<10)); err != nil {
			return err
		}
	}
	var uploads, reads [2][]float64
	for round := range compareRounds {
		for i, s := range servers {
			done, took, err := s.measureUploads(ctx, o.duration, int64(3_000_000+(2*round+i)*1_000_000))
			if err != nil {
				return err
			}
			rate, _, err := runWrk(ctx, fmt.Sprintf("%s/api/v1/acts/%d/image", s.url, 2_000_000+i), o.duration)
			if err != nil {
				return err
			}
			uploads[i], reads[i] = append(uploads[i], float64(done)/took.Seconds()), append(reads[i], rate)
		}
	}
	fmt.Fprintf(out, "\n300 KiB photos with PostgreSQL, %d rounds\n", compareRounds)
	fmt.Fprintf(out, "  %-44s %10s %16s %14s\n", "", "directory", "database", "ratio")
	for _, x := range []struct {
		what  string
		rates [2][]float64
	}{{"uploads per second, 16 concurrent", uploads}, {"reads per second, 32 concurrent", reads}} {
		ratios := make([]float64, compareRounds)
		for i := range ratios {
			ratios[i] = x.rates[1][i] / x.rates[0][i]
		}
		fmt.Fprintf(out, "  %-44s %10.0f %16.0f %14.2f\n", x.what, median(x.rates[0]), median(x.rates[1]), median(ratios))
	}
	return nil
}

func median(x []float64) float64 {
	x = slices.Sorted(slices.Values(x))
	return x[len(x)/2]
}
