// Package userinfo keeps the user and password of a URL out of logs, errors and answers.
package userinfo

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

// The patterns reach to the last @ of a word or a quoted URL, because an invalid one may have any character in its
// password.
var (
	inWord   = regexp.MustCompile(`://\S*@`)
	inQuotes = regexp.MustCompile(`("\w+)://(?:[^"\\]|\\.)*@`)
)

// Hide replaces the userinfo of the URLs in a text. The user goes too, because it may be a token.
func Hide(text string) string {
	text = inQuotes.ReplaceAllString(text, "${1}://xxxxx@")
	return inWord.ReplaceAllLiteralString(text, "://xxxxx@")
}

// Cut returns a URL without its userinfo, and that as "user:password". An invalid URL stays as it is.
func Cut(address string) (bare, login string) {
	u, err := url.Parse(address)
	if err != nil || u.User == nil {
		return address, ""
	}
	password, _ := u.User.Password()
	login = u.User.Username() + ":" + password
	u.User = nil
	return u.String(), login
}

// Transport sends a login from Cut to the server of a URL by basic authentication, as http.Client does with
// userinfo. Of nested transports for one server, that of the request's path decides.
func Transport(next http.RoundTripper, bare, login string) http.RoundTripper {
	u, err := url.Parse(bare)
	if err != nil || login == "" {
		return next
	}
	return transport{next, u, login}
}

type transport struct {
	next  http.RoundTripper
	url   *url.URL
	login string
}

// RoundTrip implements http.RoundTripper.
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	wanted := r.Header.Get("Authorization") == "" || strings.HasPrefix(r.URL.Path, t.url.Path)
	if wanted && r.URL.Scheme == t.url.Scheme && r.URL.Host == t.url.Host {
		r = r.Clone(r.Context())
		user, password, _ := strings.Cut(t.login, ":")
		r.SetBasicAuth(user, password)
	}
	return t.next.RoundTrip(r)
}
