package aws

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
)

// Instances are the machines of EC2 in one region.
//
// Its few requests are written by hand and signed by the SDK: to build and check the SDK's own
// client of EC2 takes more than a minute of processor time (docs/decisions/gather.md).
type Instances struct {
	cfg      aws.Config
	endpoint string
	http     *http.Client
}

// OpenInstances asks nobody yet. $AWS_ENDPOINT_URL_EC2 names another place to ask than AWS.
func OpenInstances(ctx context.Context, region string) (*Instances, error) {
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion(region))
	if err != nil {
		return nil, fmt.Errorf("configuration of AWS: %w", err)
	}
	x := &Instances{cfg: cfg, endpoint: "https://ec2." + region + ".amazonaws.com/", http: &http.Client{Timeout: requestTimeout}}
	if cfg.BaseEndpoint != nil {
		x.endpoint = *cfg.BaseEndpoint
	}
	for _, source := range cfg.ConfigSources { // as the SDK's clients do
		if s, ok := source.(interface {
			GetServiceBaseEndpoint(context.Context, string) (string, bool, error)
		}); ok {
			if to, found, err := s.GetServiceBaseEndpoint(ctx, "EC2"); err == nil && found {
				x.endpoint = to
				break
			}
		}
	}
	return x, nil
}

const (
	requestTimeout = 10 * time.Second
	// maxResponseSize is read of an answer, in bytes: an instance is described in some 5 KiB.
	maxResponseSize = 4 << 20
	// apiVersion of the API, which its answers are shaped by.
	apiVersion = "2016-11-15"
)

// instanceIDRE as https://docs.aws.amazon.com/AWSEC2/latest/UserGuide/resource-ids.html has it.
var instanceIDRE = regexp.MustCompile(`^i-[0-9a-f]{8,17}$`)

// Fate says of each instance whether it is gone for good. Those that EC2 does not know are not
// in the answer; who has no instance's name is not EC2's, and so never gone.
func (x *Instances) Fate(ctx context.Context, ids []string) (map[string]bool, error) {
	gone := map[string]bool{}
	for _, id := range ids {
		if !instanceIDRE.MatchString(id) {
			gone[id] = false
		}
	}
	q, known := describeInstancesQuery(ids)
	if known == 0 {
		return gone, nil
	}
	var response struct {
		Instances []struct {
			ID    string `xml:"instanceId"`
			State string `xml:"instanceState>name"`
		} `xml:"reservationSet>item>instancesSet>item"`
	}
	if err := x.call(ctx, q, &response); err != nil {
		return nil, fmt.Errorf("describe instances: %w", err)
	}
	for _, i := range response.Instances {
		gone[i.ID] = i.State == "terminated" || i.State == "shutting-down"
	}
	return gone, nil
}

// describeInstancesQuery asks for those of ids that are instances. By a filter: asked for by name, one that is not
// known would fail the whole request.
func describeInstancesQuery(ids []string) (q url.Values, known int) {
	q = url.Values{"Action": {"DescribeInstances"}, "Filter.1.Name": {"instance-id"}}
	for _, id := range ids {
		if instanceIDRE.MatchString(id) {
			known++
			q.Set(fmt.Sprintf("Filter.1.Value.%d", known), id)
		}
	}
	return q, known
}

func (x *Instances) call(ctx context.Context, q url.Values, into any) error {
	q.Set("Version", apiVersion)
	body := []byte(q.Encode())
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, x.endpoint, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	credentials, err := x.cfg.Credentials.Retrieve(ctx)
	if err != nil {
		return err
	}
	sum := sha256.Sum256(body)
	if err := v4.NewSigner().SignHTTP(ctx, credentials, req, hex.EncodeToString(sum[:]), "ec2", x.cfg.Region, time.Now()); err != nil {
		return err
	}
	resp, err := x.http.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseSize))
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return parseAPIError(resp.Status, text)
	}
	return xml.Unmarshal(text, into)
}

// parseAPIError is what EC2 says of a request that it does not take.
func parseAPIError(status string, body []byte) error {
	var response struct {
		Code    string `xml:"Errors>Error>Code"`
		Message string `xml:"Errors>Error>Message"`
	}
	if xml.Unmarshal(body, &response) != nil || response.Code == "" {
		return errors.New(status)
	}
	return fmt.Errorf("%s: %s", response.Code, strings.TrimSpace(response.Message))
}
