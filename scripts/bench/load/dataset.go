package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"image"
	"image/color"
	"image/jpeg"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"
)

// dataset holds the users and categories of a run, and the photo to post.
type dataset struct {
	prefix     string
	users      []string
	categories []string
	photo      string // base64
}

func newDataset(c Config, now time.Time) (*dataset, error) {
	data := &dataset{prefix: fmt.Sprintf("load-%x", now.UnixMilli())}
	for i := range c.Users {
		data.users = append(data.users, fmt.Sprintf("%s-user-%d", data.prefix, i+1))
	}
	for i := range c.Categories {
		data.categories = append(data.categories, fmt.Sprintf("%s-category-%d", data.prefix, i+1))
	}
	b, err := generatePhoto(c.PhotoSize, c.Seed)
	data.photo = base64.StdEncoding.EncodeToString(b)
	return data, err
}

// generatePhoto returns a JPEG of about size bytes. Noise compresses poorly, so the size is close
// to 1.5 bytes per pixel.
func generatePhoto(size int, seed uint64) ([]byte, error) {
	r := rand.New(rand.NewPCG(seed, 2))
	side := 8
	for side*side*3/2 < size {
		side += 8
	}
	m := image.NewRGBA(image.Rect(0, 0, side, side))
	for y := range side {
		for x := range side {
			n := r.Uint32()
			m.SetRGBA(x, y, color.RGBA{byte(n), byte(n >> 8), byte(n >> 16), 255})
		}
	}
	var b bytes.Buffer
	err := jpeg.Encode(&b, m, &jpeg.Options{Quality: 90})
	return b.Bytes(), err
}

// create creates the users and categories. It stops at the first failure, because the run would be
// meaningless without them.
func (d *dataset) create(ctx context.Context, v *visitor) error {
	for _, u := range d.users {
		if err := v.mustSucceed(ctx, http.MethodPost, "/api/v1/users", map[string]string{"username": u, "password": "3d725109c7e7c0bfb9d709836735b56d943d263f"}); err != nil {
			return fmt.Errorf("create user: %w", err)
		}
	}
	for _, c := range d.categories {
		if err := v.mustSucceed(ctx, http.MethodPost, "/api/v1/categories", []string{c}); err != nil {
			return fmt.Errorf("create category: %w", err)
		}
	}
	return nil
}

// remove deletes as much of the dataset as it can. Deleting a category deletes its acts.
func (d *dataset) remove(ctx context.Context, v *visitor) error {
	var errs []error
	remove := func(path string) {
		if ctx.Err() == nil {
			errs = append(errs, v.mustSucceed(ctx, http.MethodDelete, path, nil))
		}
	}
	for _, c := range d.categories {
		remove("/api/v1/categories/" + url.PathEscape(c))
	}
	for _, u := range d.users {
		remove("/api/v1/users/" + url.PathEscape(u))
	}
	return errors.Join(errs...)
}
