package fsm

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const maxPublicAPIHosts = 16

// SetPublicAPI turns the API on the HTTPS port on or off.
type SetPublicAPI struct {
	Enabled bool     `json:"enabled,omitempty"`
	Hosts   []string `json:"hosts,omitempty"`
	By      string   `json:"by" level:"18"`
}

// Kind implements Command.
func (SetPublicAPI) Kind() Kind { return KindSetPublicAPI }

func (c SetPublicAPI) author() string { return c.By }

// publicAPIHostRE matches a host name or an IP address, with a port.
var publicAPIHostRE = regexp.MustCompile(`^(?:[a-z0-9][a-z0-9.-]{0,252}|\[[0-9a-f:.]{2,45}\]):([1-9][0-9]{0,4})$`)

func (c SetPublicAPI) validate() error {
	if len(c.Hosts) > maxPublicAPIHosts {
		return fmt.Errorf("%w: %d hosts, expected at most %d", ErrOutOfRange, len(c.Hosts), maxPublicAPIHosts)
	}
	for _, host := range c.Hosts {
		if port, _ := strconv.Atoi(publicAPIHostRE.ReplaceAllString(host, "$1")); !publicAPIHostRE.MatchString(host) || port > 65535 {
			return fmt.Errorf("%w: host %q: expected a name or an IP address and a port, such as orch.example.com:443", ErrOutOfRange, truncate(host))
		}
	}
	return nil
}

func (c SetPublicAPI) apply(d *draft) (any, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	if c.Enabled == d.PublicAPI.Enabled && slices.Equal(c.Hosts, d.PublicAPI.Hosts) {
		return nil, nil
	}

	kind := "public-api-off"
	if c.Enabled {
		kind = "public-api-on"
	}

	if owner := d.PortOwner(httpsPort); c.Enabled && owner != "" {
		return nil, fmt.Errorf("%w: the nodes cannot serve the API on port %d, because %s publishes it: "+
			"apply that service without the port and with 'hosts: [www.example.com]'%s first",
			ErrRouteTaken, httpsPort, d.describeService(owner), composeKeyHint)
	}

	d.PublicAPI = PublicAPI{Enabled: c.Enabled, Hosts: append([]string(nil), c.Hosts...)}
	d.addEvent(kind, "", 0, "", strings.Join(c.Hosts, ", "))
	return nil, nil
}

var errPublicAPIPort = fmt.Errorf("%w: cannot publish port %d: the nodes serve the API there; publish another port, "+
	"give the service a host name such as 'hosts: [www.example.com]'%s, or ask an admin to run 'orchctl api public off'",
	ErrOutOfRange, httpsPort, composeKeyHint)
