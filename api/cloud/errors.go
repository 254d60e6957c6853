package cloud

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"strings"

	"github.com/gophercloud/gophercloud/v2"

	"github.com/kilonova-cloud/kilonova/api"
)

// ErrNoCredentials says that neither the options nor the environment nor this machine name a cloud.
var ErrNoCredentials = errors.New("no credentials: name a cloud of a clouds.yaml with $OS_CLOUD, or set " +
	"$OS_AUTH_URL, $OS_USERNAME, $OS_PASSWORD and $OS_PROJECT_NAME")

// AddressError is an invalid address of a server.
type AddressError struct{ text string }

func (e *AddressError) Error() string { return e.text }

// LoginError is a login that was refused or got no answer. For wrong credentials IsStatus finds 401 in it.
type LoginError struct {
	URL string // without a user and a password
	// Several says that further servers were named, and have failed too.
	Several bool
	Err     error
}

func newLoginError(authURL string, servers *api.Servers, err error) error {
	several := servers != nil && servers.String() != servers.Current()
	return &LoginError{URL: withoutUser(authURL), Several: several, Err: Explain(err)}
}

func (e *LoginError) Error() string { return fmt.Sprintf("log in at %s: %v", e.URL, e.Err) }

// Unwrap returns the cause.
func (e *LoginError) Unwrap() error { return e.Err }

func withoutUser(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return "an invalid URL"
	}
	u.User = nil
	return u.String()
}

// IsStatus reports whether an error is a response with an HTTP status, of /v1 or of an OpenStack API.
func IsStatus(err error, status int) bool {
	return api.IsStatus(err, status) || gophercloud.ResponseCodeIs(err, status)
}

// refusal is an error response with the message of the API. It wraps the error of the SDK, which has
// the status.
type refusal struct {
	text  string
	cause error
}

func (r refusal) Error() string { return r.text }

// Unwrap returns the error of the SDK.
func (r refusal) Unwrap() error { return r.cause }

// Explain reduces an error of gophercloud to the message of the API. It returns others, and nil, as they are.
func Explain(err error) error {
	if errors.As(err, new(refusal)) {
		return err
	}
	var refused gophercloud.ErrUnexpectedResponseCode
	if errors.As(err, &refused) {
		if message := messageIn(refused.Body); message != "" {
			return refusal{fmt.Sprintf("%s (HTTP %d)", message, refused.Actual), refused}
		}
		return refusal{fmt.Sprintf("%s %s answered %d: %.300s", refused.Method, withoutUser(refused.URL),
			refused.Actual, strings.TrimSpace(string(refused.Body))), refused}
	}
	var unreachable *url.Error
	if errors.As(err, &unreachable) && !errors.Is(err, context.Canceled) {
		return fmt.Errorf("cannot reach an agent at %s: %w", unreachable.URL, unreachable.Err)
	}
	var noFile *fs.PathError
	if errors.As(err, &noFile) {
		return noFile
	}
	return err
}

// messageIn returns the message in an error body of any OpenStack API: {"message": ...} at the top
// level or one level below.
func messageIn(body []byte) string {
	var top map[string]json.RawMessage
	if json.Unmarshal(body, &top) != nil {
		return ""
	}
	if top["receipt"] != nil {
		return "this user needs a second factor: log in with OS_TOKEN or an application credential"
	}
	var text string
	if json.Unmarshal(top["faultstring"], &text) == nil && text != "" { // the Load Balancer API
		return text
	}
	if json.Unmarshal(top["message"], &text) == nil && text != "" {
		text, _, _ = strings.Cut(text, "<br />") // the Image API appends HTML
		return text
	}
	for _, inner := range top {
		var below struct {
			Message string `json:"message"`
		}
		if json.Unmarshal(inner, &below) == nil && below.Message != "" {
			return below.Message
		}
	}
	return ""
}
