package guesthttp

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/kilonova-cloud/kilonova/nomadlike/guestdata"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

// maxVendorData limits the answer of a vendor data service, in bytes.
const maxVendorData = 1 << 20

// VendorDataConfig has the operator's data for guests, and the services that have more.
type VendorDataConfig struct {
	Static json.RawMessage // a JSON object for all guests
	// Targets have the form NAME@URL, as in Nova. The answer of the service is under the name in
	// vendor_data2.json.
	Targets        []string
	ConnectTimeout time.Duration // 0 is 5 seconds, as ReadTimeout
	ReadTimeout    time.Duration // until the answer is complete
	// FailureFatal fails the request of the guest if a service fails. Otherwise the guest reads {}.
	FailureFatal bool
	Log          hclog.Logger
}

// VendorData adds the operator's data to that of a guest. A nil VendorData adds nothing.
type VendorData struct {
	cfg     VendorDataConfig
	targets []vendorTarget
	client  *http.Client
}

type vendorTarget struct{ name, url string }

// NewVendorData returns an error for an invalid target.
func NewVendorData(cfg VendorDataConfig) (*VendorData, error) {
	cfg.ConnectTimeout = cmp.Or(cfg.ConnectTimeout, 5*time.Second)
	cfg.ReadTimeout = cmp.Or(cfg.ReadTimeout, 5*time.Second)
	v := &VendorData{cfg: cfg}
	names := map[string]bool{"static": true} // the operator's data for all guests
	for i, target := range cfg.Targets {
		name, address, _ := strings.Cut(target, "@")
		u, err := url.Parse(address)
		if err != nil || name == "" || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			// Without a name, the text before the @ can be the password of the URL.
			return nil, fmt.Errorf("invalid vendor data target number %d (want NAME@URL, for example "+
				"\"join@https://vendor.example.com/\")", i+1)
		}
		if names[name] {
			return nil, fmt.Errorf("two vendor data targets with the name %q (want different names, and not static)",
				name)
		}
		names[name] = true
		v.targets = append(v.targets, vendorTarget{name, address})
	}
	dialer := &net.Dialer{Timeout: cfg.ConnectTimeout}
	v.client = &http.Client{
		CheckRedirect: redirect.Check,
		Timeout:       cfg.ConnectTimeout + cfg.ReadTimeout,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dialer.DialContext,
			TLSHandshakeTimeout: cfg.ConnectTimeout, ResponseHeaderTimeout: cfg.ReadTimeout, DisableKeepAlives: true},
	}
	return v, nil
}

// Add returns a copy of the guest with the static data. With dynamic it also asks the services.
func (v *VendorData) Add(ctx context.Context, g *guestdata.Guest, dynamic bool) (*guestdata.Guest, error) {
	with := *g
	if v == nil {
		return &with, nil
	}
	with.VendorData = v.cfg.Static
	var err error
	if dynamic {
		with.DynamicVendorData, err = v.fetch(ctx, g)
	}
	return &with, err
}

// fetch asks all services at once.
func (v *VendorData) fetch(ctx context.Context, g *guestdata.Guest) (map[string]json.RawMessage, error) {
	answers := make([]json.RawMessage, len(v.targets))
	request := g.VendorRequest()
	var group errgroup.Group
	for i, t := range v.targets {
		group.Go(func() error {
			answer, err := v.post(ctx, t.url, request)
			if err != nil {
				v.cfg.Log.Warn("vendor data service failed", "name", t.name, "instance", g.ID, "error", err)
				if v.cfg.FailureFatal {
					return fmt.Errorf("vendor data service %s: %w", t.name, err)
				}
			}
			answers[i] = answer
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	all := map[string]json.RawMessage{}
	for i, t := range v.targets {
		all[t.name] = answers[i]
	}
	return all, nil
}

// post returns the JSON value that a service answers, or nil if the answer is empty. Its errors do
// not contain the URL, which can have a password.
func (v *VendorData) post(ctx context.Context, address string, request []byte) (json.RawMessage, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(request))
	if err != nil {
		return nil, errors.New("invalid URL")
	}
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("Accept", "application/json")
	response, err := v.client.Do(r)
	if err != nil {
		var withURL *url.Error
		if errors.As(err, &withURL) {
			err = withURL.Err
		}
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode >= 300 {
		return nil, fmt.Errorf("HTTP status %d", response.StatusCode)
	}
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxVendorData+1))
	switch {
	case err != nil:
		return nil, err
	case len(answer) > maxVendorData:
		return nil, fmt.Errorf("the answer is too large (want at most %d bytes)", maxVendorData)
	case len(answer) > 0 && !json.Valid(answer):
		return nil, errors.New("the answer is not JSON")
	}
	return answer, nil
}
