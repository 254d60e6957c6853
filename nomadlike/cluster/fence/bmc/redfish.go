package bmc

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/cluster/fence"
	"github.com/kilonova-cloud/kilonova/plugins/redirect"
)

const (
	// resetAction is where the standard puts the action below a system.
	resetAction = "/Actions/ComputerSystem.Reset"
	maxAnswer   = 1 << 20
)

var errETag = errors.New("412 Precondition Failed")

// Redfish is a fence agent for the Redfish API.
type Redfish struct {
	URL                string // of the system, or without a path if the controller has only one
	Username, Password string
	TLS                *tls.Config
}

// PowerOff implements fence.Agent.
func (a Redfish) PowerOff(ctx context.Context) error {
	return a.session(ctx, func(c *controller) error { return powerOff(ctx, c.isOff, c.cut) })
}

// Power implements fence.Switch.
func (a Redfish) Power(ctx context.Context, action fence.Action) error {
	return a.session(ctx, func(c *controller) error { return c.power(ctx, action) })
}

// link is a reference to a resource of the service.
type link struct {
	Path string `json:"@odata.id"`
}

// system is the part of a ComputerSystem that fencing needs.
type system struct {
	PowerState string
	Actions    struct {
		Reset struct {
			Target string `json:"target"`
		} `json:"#ComputerSystem.Reset"`
	}
}

// redfishSession sends the few requests of a fence agent. A Redfish library would add a twentieth to the build.
type redfishSession struct {
	Redfish
	ctx    context.Context
	origin string // the scheme and the host
	client *http.Client
}

func (a Redfish) session(ctx context.Context, use func(*controller) error) error {
	u, err := url.Parse(a.URL)
	if err != nil {
		return err
	}
	s := &redfishSession{Redfish: a, ctx: ctx, origin: u.Scheme + "://" + u.Host,
		client: &http.Client{CheckRedirect: redirect.Check,
			Transport: &http.Transport{TLSClientConfig: a.TLS, DisableKeepAlives: true}}}
	path := u.Path
	if strings.Trim(path, "/") == "" {
		if path, err = s.onlySystem(); err != nil {
			return err
		}
	}
	var found system // isOff is always called first
	var etag string
	reset := func(kind string) func() error {
		return func() error { return s.reset(cmp.Or(found.Actions.Reset.Target, path+resetAction), etag, kind) }
	}
	control := &controller{cut: reset("ForceOff"), on: reset("On"), shutDown: reset("GracefulShutdown"),
		reboot: reset("GracefulRestart")}
	control.isOff = func() (bool, error) {
		found = system{}
		etag, err = s.get(path, &found)
		return err == nil && found.PowerState == "Off", err
	}
	return use(control)
}

// onlySystem returns the path of the controller's system. It does not guess among several.
func (s *redfishSession) onlySystem() (string, error) {
	var root struct{ Systems link }
	if _, err := s.get("/redfish/v1/", &root); err != nil {
		return "", fmt.Errorf("connect to %s: %w", s.origin, err)
	}
	var systems struct {
		Members []link
		Count   int `json:"Members@odata.count"` // also of the members on further pages
	}
	if _, err := s.get(root.Systems.Path, &systems); err != nil {
		return "", fmt.Errorf("list the systems: %w", err)
	}
	if n := max(systems.Count, len(systems.Members)); n != 1 || len(systems.Members) == 0 {
		return "", fmt.Errorf("the controller has %d systems (want an address with the path of one, for example "+
			"/redfish/v1/Systems/1)", n)
	}
	return systems.Members[0].Path, nil
}

// get reads a resource, and returns its ETag.
func (s *redfishSession) get(path string, resource any) (etag string, err error) {
	body, header, err := s.send(http.MethodGet, path, "", "")
	if err != nil {
		return "", err
	}
	return header.Get("ETag"), json.Unmarshal(body, resource)
}

// reset ignores the task in the answer, because the power state tells more.
func (s *redfishSession) reset(target, etag, kind string) error {
	body := `{"ResetType":"` + kind + `"}`
	_, _, err := s.send(http.MethodPost, target, etag, body)
	if errors.Is(err, errETag) { // some controllers require the ETag of the system, and others refuse it
		_, _, err = s.send(http.MethodPost, target, "", body)
	}
	return err
}

func (s *redfishSession) send(method, path, etag, body string) ([]byte, http.Header, error) {
	// The password must not go to another host than the configured one.
	if !strings.HasPrefix(path, "/") {
		return nil, nil, fmt.Errorf("the controller names the invalid path %.100q", path)
	}
	request, err := http.NewRequestWithContext(s.ctx, method, s.origin+path, strings.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	request.SetBasicAuth(s.Username, s.Password)
	request.Header.Set("Accept", "application/json")
	if body != "" {
		request.Header.Set("Content-Type", "application/json")
	}
	if etag != "" {
		request.Header.Set("If-Match", etag)
	}
	response, err := s.client.Do(request)
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(io.LimitReader(response.Body, maxAnswer))
	switch {
	case response.StatusCode == http.StatusPreconditionFailed:
		return nil, nil, fmt.Errorf("%w: %.300s", errETag, answer)
	case response.StatusCode >= http.StatusMultipleChoices:
		return nil, nil, fmt.Errorf("%s: %.300s", response.Status, answer)
	}
	return answer, response.Header, err
}
