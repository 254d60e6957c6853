package api

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
)

// maxRules is the most rules of CORS, and of a lifecycle.
const maxRules = 100

// maxAskedHeaders bounds the work for a preflight, which needs no key.
const maxAskedHeaders = 100

var preflight *action

func init() {
	define("GetBucketCors", "GET /BUCKET?cors", s3.RuleRead, getCORS)
	define("PutBucketCors", "PUT /BUCKET?cors", s3.RuleManage, putCORS).
		differs("Answers never allow credentials, because cookies of the dashboard share the origin.")
	define("DeleteBucketCors", "DELETE /BUCKET?cors", s3.RuleManage, func(c *call) (any, error) {
		return http.StatusNoContent, c.updateBucket(func(b *objects.Bucket) { b.CORS = nil })
	})
	preflight = define("OptionsObject", "OPTIONS", httpapi.Anyone, answerPreflight)
}

type corsRule struct {
	strict
	ID                                                        string `xml:",omitempty"`
	AllowedOrigin, AllowedMethod, AllowedHeader, ExposeHeader []string
	MaxAgeSeconds                                             int `xml:",omitempty"`
}

type corsConfiguration struct {
	strict
	CORSRule []corsRule
}

func getCORS(c *call) (any, error) {
	b, err := c.bucket(s3.Inspect)
	if err != nil {
		return nil, err
	}
	if len(b.CORS) == 0 {
		return nil, unconfigured("NoSuchCORSConfiguration")
	}
	var v corsConfiguration
	for _, r := range b.CORS {
		v.CORSRule = append(v.CORSRule, corsRule{strict{}, r.ID, r.Origins, r.Methods, r.Headers, r.Expose, r.MaxAge})
	}
	return root{"CORSConfiguration", v}, nil
}

func putCORS(c *call) (any, error) {
	var in corsConfiguration
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	if len(in.CORSRule) == 0 || len(in.CORSRule) > maxRules {
		return nil, malformedXML("There must be 1 to %d rules.", maxRules)
	}
	var rules []objects.CORSRule
	for _, r := range in.CORSRule {
		switch {
		case len(r.AllowedOrigin) == 0 || len(r.AllowedMethod) == 0 || r.MaxAgeSeconds < 0:
			return nil, malformedXML("A rule needs an origin and a method, and no negative age.")
		case slices.ContainsFunc(r.AllowedMethod, func(m string) bool {
			return !slices.Contains([]string{"GET", "HEAD", "PUT", "POST", "DELETE"}, m)
		}):
			return nil, invalid("InvalidRequest", "Invalid method in a rule (want GET, HEAD, PUT, POST or DELETE).")
		case slices.ContainsFunc(slices.Concat(r.AllowedOrigin, r.AllowedHeader), func(p string) bool {
			return strings.Count(p, "*") > 1
		}):
			return nil, invalid("InvalidRequest", "An origin or header can have one wildcard.")
		case slices.ContainsFunc(r.ExposeHeader, func(name string) bool { return !validHeader(name) }):
			return nil, invalid("InvalidRequest", "An ExposeHeader must be the name of a header.")
		}
		rules = append(rules, objects.CORSRule{ID: r.ID, Origins: r.AllowedOrigin, Methods: r.AllowedMethod,
			Headers: r.AllowedHeader, Expose: r.ExposeHeader, MaxAge: r.MaxAgeSeconds})
	}
	return http.StatusOK, c.updateBucket(func(b *objects.Bucket) { b.CORS = rules })
}

// matchesAny reports whether text matches a pattern with at most one *, in any letter case.
func matchesAny(patterns []string, text string) bool {
	text = strings.ToLower(text)
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		before, after, wild := strings.Cut(strings.ToLower(pattern), "*")
		rest, ok := strings.CutPrefix(text, before)
		return ok && (wild && strings.HasSuffix(rest, after) || !wild && rest == "")
	})
}

// withoutOrigin is shared by all answers to requests without an origin.
var withoutOrigin = http.Header{"Vary": {"Origin"}}

// allowOrigin returns the headers of the first rule that allows a request from another origin.
func (c *call) allowOrigin(request *http.Request) (http.Header, error) {
	origin := request.Header.Get("Origin")
	if origin == "" {
		return withoutOrigin, nil
	}
	h := withoutOrigin.Clone()
	b, err := c.s3.Peek(request.Context(), c.Bucket)
	if b == nil {
		return h, err
	}
	method, headers := request.Method, []string(nil)
	if method == http.MethodOptions {
		method = request.Header.Get("Access-Control-Request-Method")
		asked := strings.Join(request.Header.Values("Access-Control-Request-Headers"), ",")
		headers = strings.Fields(strings.ReplaceAll(asked, ",", " "))
		h.Set("Vary", "Origin, Access-Control-Request-Headers, Access-Control-Request-Method")
	}
	if len(headers) > maxAskedHeaders {
		return h, nil
	}
	for _, r := range b.CORS {
		if !matchesAny(r.Origins, origin) || !slices.Contains(r.Methods, method) ||
			slices.ContainsFunc(headers, func(name string) bool { return !matchesAny(r.Headers, name) }) {
			continue
		}
		if slices.Contains(r.Origins, "*") {
			origin = "*"
		}
		for name, values := range map[string][]string{"Allow-Origin": {origin}, "Allow-Methods": r.Methods,
			"Allow-Headers": headers, "Expose-Headers": r.Expose} { // order-free: each name once
			if len(values) > 0 {
				h.Set("Access-Control-"+name, strings.Join(values, ", "))
			}
		}
		if r.MaxAge > 0 {
			h.Set("Access-Control-Max-Age", strconv.Itoa(r.MaxAge))
		}
		break
	}
	return h, nil
}

func answerPreflight(c *call) (any, error) {
	if c.Header.Get("Origin") == "" || c.Header.Get("Access-Control-Request-Method") == "" {
		return nil, invalid("BadRequest", "A preflight needs the headers Origin and Access-Control-Request-Method.")
	}
	if c.Writer.Header().Get("Access-Control-Allow-Origin") == "" {
		return nil, aws.Errorf(http.StatusForbidden, "AccessForbidden",
			"No CORS rule of the bucket allows this request.")
	}
	return http.StatusOK, nil
}
