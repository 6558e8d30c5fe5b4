package restic

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"
	"unicode"
)

const maxLocationLength = 1024

var (
	bucketName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{1,61}[A-Za-z0-9]$`)
	regionName = regexp.MustCompile(`^[A-Za-z0-9_-]{0,64}$`)
	prefixName = regexp.MustCompile(`^[A-Za-z0-9/._-]*$`)
	hostName   = regexp.MustCompile(`^([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]+)?$`)

	// The location is not quoted, because it may contain credentials.
	errLocation = errors.New("invalid repository: expected an absolute directory, sftp://USER@HOST/DIRECTORY, or s3://BUCKET/PREFIX?region=REGION&endpoint=URL, where only BUCKET is required")
)

// Location is where a repository is.
type Location struct {
	// Address is an absolute directory, or s3:URL or sftp://… as restic takes it.
	Address string `json:"address"`
	Region  string `json:"region,omitempty"`
}

// IsDirectory reports whether the repository is in the file system.
func (l Location) IsDirectory() bool { return strings.HasPrefix(l.Address, "/") }

// ParseLocation accepts an absolute directory, a bucket URL like those of orchd's flags, and
// restic's own s3:https://HOST/BUCKET/PREFIX and sftp://USER@HOST:PORT/DIRECTORY.
func ParseLocation(text string) (Location, error) {
	switch {
	case len(text) > maxLocationLength || strings.ContainsFunc(text, func(r rune) bool { return unicode.IsControl(r) || r == unicode.ReplacementChar }):
		return Location{}, errLocation
	case strings.HasPrefix(text, "/"):
		return Location{Address: path.Clean(text)}, nil
	case strings.HasPrefix(text, "sftp:"):
		return sftpLocation(text)
	case !strings.HasPrefix(text, "s3:"):
		return Location{}, errLocation
	case strings.HasPrefix(text, "s3://"):
	case strings.HasPrefix(text, "s3:http://"), strings.HasPrefix(text, "s3:https://"):
		text = text[len("s3:"):]
	default:
		text = "https://" + text[len("s3:"):]
	}

	u, err := url.Parse(text)
	if err != nil || u.Fragment != "" {
		return Location{}, errLocation
	}
	if u.User != nil {
		return Location{}, errors.New("invalid repository: the URL contains credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY instead")
	}

	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return Location{}, errLocation
	}

	if u.Scheme == "s3" {
		return bucketLocation(cmp.Or(query.Get("endpoint"), "https://s3.amazonaws.com"), u.Host, u.Path, query)
	}
	if query.Has("endpoint") {
		return Location{}, errors.New("invalid repository: it has two endpoints; use s3://BUCKET?endpoint=URL")
	}

	bucket, prefix, _ := strings.Cut(strings.TrimPrefix(u.Path, "/"), "/")
	return bucketLocation(u.Scheme+"://"+u.Host, bucket, prefix, query)
}

func bucketLocation(endpoint, bucket, prefix string, query url.Values) (Location, error) {
	for key := range query {
		// restic uses path-style requests for every server that is not Amazon's or Google's.
		isPathStyle := key == "use_path_style" && query.Get(key) == "true"
		if key != "region" && key != "endpoint" && key != "prefix" && !isPathStyle {
			return Location{}, fmt.Errorf("invalid repository: unsupported parameter %.40q; expected region, endpoint or prefix", key)
		}
	}

	scheme, host, _ := strings.Cut(strings.TrimSuffix(endpoint, "/"), "://")
	prefix, region := path.Join("/", prefix, query.Get("prefix")), query.Get("region")
	isHTTP := scheme == "http" || scheme == "https"
	switch {
	case !isHTTP || !hostName.MatchString(host):
		return Location{}, errors.New("invalid repository: expected an endpoint such as https://s3.example.com:9000, without credentials or a path")
	case !bucketName.MatchString(bucket):
		return Location{}, fmt.Errorf("invalid repository: %.80q is not a bucket name; expected 3 to 63 letters, digits, dots and hyphens", bucket)
	case !prefixName.MatchString(prefix):
		return Location{}, fmt.Errorf("invalid repository: the prefix %.80q may contain only letters, digits and / . _ -", prefix)
	case !regionName.MatchString(region):
		return Location{}, fmt.Errorf("invalid repository: %.80q is not a region; expected a name such as eu-west-1", region)
	}

	return Location{Address: "s3:" + scheme + "://" + host + path.Join("/", bucket, prefix), Region: region}, nil
}
