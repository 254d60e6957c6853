package command

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/posener/complete"

	"github.com/kilonova-cloud/kilonova/api/cloud"
	"github.com/kilonova-cloud/kilonova/internal/termtext"
	"github.com/kilonova-cloud/kilonova/internal/userinfo"
)

func init() {
	register(func() *definition {
		c := &apiRequest{header: http.Header{}}
		return &definition{
			name: "api", group: groupUse, usage: "[options] METHOD PATH", synopsis: "Send any request to an API",
			agent: true, min: 2, max: 2, flags: c.flags, run: c.run,
			complete: complete.PredictSet("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD"),
			prose: "Logs in, sends one request to the agent, and prints the body of the response. The exit code is 1 " +
				"for a status of 400 or more. PATH begins with /compute, /identity, /image, /network, /volume, " +
				"/load-balancer, /placement or /v1.\n\n" +
				"    kilonova api GET /compute/v2.1/os-hypervisors -microversion 2.88\n" +
				"    kilonova api POST /compute/v2.1/os-aggregates -body aggregate.json",
		}
	})
}

type apiRequest struct {
	body, microversion string
	header             http.Header
	include            bool
}

func (c *apiRequest) flags(set *flag.FlagSet) {
	set.StringVar(&c.body, "body", "", "`FILE` with the body of the request; - is stdin")
	set.StringVar(&c.microversion, "microversion", "", "`VERSION` of the API, for example 2.90 or latest. Default: "+
		"the oldest")
	set.BoolVar(&c.include, "include", false, "Print the status and the headers of the response to stderr")
	set.Func("header", "A header, `NAME:VALUE`. May be given several times. Default: the Content-Type that "+
		"the route takes",
		func(text string) error {
			name, value, ok := strings.Cut(text, ":")
			c.header.Add(strings.TrimSpace(name), strings.TrimSpace(value))
			return usageIf(!ok, "want NAME:VALUE")
		})
}

func (c *apiRequest) run(ctx context.Context, s *session, args []string) error {
	path := "/" + strings.NewReplacer(" ", "%20", "#", "%23").Replace(strings.TrimPrefix(args[1], "/"))
	if _, err := url.ParseRequestURI(path); err != nil || strings.Contains(strings.Split(path, "?")[0], "//") {
		return usagef("invalid path %q (want one without a host, for example /compute/v2.1/flavors)", args[1])
	}
	var body io.Reader
	if c.body == "-" {
		body = s.In
	} else if c.body != "" {
		file, err := os.Open(c.body)
		if err != nil {
			return fmt.Errorf("-body: %w", err)
		}
		defer file.Close()
		body = file
	}
	connection, err := s.connect(ctx)
	if err != nil {
		return err
	}
	root, err := connection.rootOf(ctx, path)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, strings.ToUpper(args[0]), root+path, body)
	if err != nil {
		return usagef("%v", err)
	}
	if info, err := os.Stat(c.body); err == nil && c.body != "-" && info.Mode().IsRegular() {
		r.ContentLength = info.Size() // some routes refuse a body of unknown length
	}
	if region := connection.native.Region(); region != "" && isNative(path) && !r.URL.Query().Has("region") {
		r.URL.RawQuery = strings.TrimPrefix(r.URL.RawQuery+"&region="+url.QueryEscape(region), "&")
	}
	if s.general.stale && r.Method == http.MethodGet && isNative(path) && r.URL.Path != "/v1/event/stream" {
		r.URL.RawQuery = strings.TrimSuffix("stale=true&"+r.URL.RawQuery, "&")
	}
	r.Header.Set("X-Auth-Token", connection.provider.Token())
	r.Header.Set("Accept", "application/json")
	if body != nil {
		r.Header.Set("Content-Type", contentType(r))
	}
	if c.microversion != "" {
		r.Header.Set("OpenStack-API-Version", strings.Split(path, "/")[1]+" "+c.microversion)
	}
	maps.Copy(r.Header, c.header)
	client := connection.provider.HTTPClient
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	response, err := client.Do(r)
	if err != nil {
		return cloud.Explain(err)
	}
	defer response.Body.Close()
	return c.print(s, response)
}

func isNative(path string) bool { return strings.HasPrefix(path+"/", "/v1/") }

// rootOf returns the scheme and host that serve a path in the chosen region.
func (c *connection) rootOf(ctx context.Context, path string) (string, error) {
	if c.native.Region() == "" || isNative(path) {
		return c.clients.ServerURL()
	}
	own, err := c.native.LocalRegion(ctx)
	return own.URL, err
}

var imageData = regexp.MustCompile(`^/image/v2/images/[^/]+/(file|stage)$`)

// contentType returns the type of body that a route takes. Only the Image API has others than JSON.
func contentType(r *http.Request) string {
	switch {
	case r.Method == http.MethodPatch && strings.HasPrefix(r.URL.Path, "/image/v2/images/"):
		return "application/openstack-images-v2.1-json-patch"
	case imageData.MatchString(r.URL.Path):
		return "application/octet-stream"
	}
	return "application/json"
}

func (c *apiRequest) print(s *session, response *http.Response) (err error) {
	if c.include {
		var head strings.Builder
		_ = response.Header.Write(&head)
		s.notef("%s\n%s", response.Status, strings.ReplaceAll(head.String(), "\r", ""))
	}
	var rest io.Reader = response.Body
	if strings.HasPrefix(response.Header.Get("Content-Type"), "application/json") {
		values := json.NewDecoder(response.Body) // a stream has many
		for value := json.RawMessage(nil); err == nil && values.Decode(&value) == nil; {
			var indented bytes.Buffer
			_ = json.Indent(&indented, value, "", "  ") // it is valid
			_, err = s.Out.Write(append(termtext.EscapeJSON(indented.Bytes()), '\n'))
		}
		left, _ := io.ReadAll(values.Buffered())
		rest = io.MultiReader(bytes.NewReader(bytes.TrimLeft(left, " \r\n")), response.Body)
	}
	if err == nil { // the data of images pass as they come
		_, err = io.Copy(s.Out, rest)
	}
	if err == nil && response.StatusCode >= http.StatusBadRequest {
		err = fmt.Errorf("the agent answered %s", response.Status)
	}
	return err
}

// debugTransport writes a line for each request. It leaves out headers and bodies, which have secrets.
type debugTransport struct {
	http.RoundTripper
	log *session
}

// RoundTrip sends the request, and writes the line when the response begins.
func (t debugTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	began := time.Now()
	response, err := t.RoundTripper.RoundTrip(r)
	result := fmt.Sprint(err)
	if err == nil {
		result = strings.TrimSpace(response.Status + " " + response.Header.Get("X-Openstack-Request-Id"))
	}
	t.log.notef("%s %s: %s, %s", r.Method, userinfo.Hide(r.URL.String()), result,
		time.Since(began).Round(time.Millisecond))
	return response, err
}
