package api

import (
	"cmp"
	"maps"
	"net/http"
	"net/mail"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

// signatureParameters are the x-amz- parameters of a presigned URL that stand for no header.
var signatureParameters = []string{"x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-expires",
	"x-amz-signedheaders", "x-amz-signature"}

// readSignature returns the signature of a request, or nil if it has none.
func (c *call) readSignature(r *http.Request, hostBucket string) (*aws.Signature, error) {
	hash := c.header.Get(contentHash)
	if hash == "" && strings.HasPrefix(r.Header.Get("Authorization"), "AWS4") {
		return nil, invalid("InvalidRequest", "Missing required header for this request: x-amz-content-sha256")
	}
	if s, err := aws.V4(r, c.query, cmp.Or(hash, unsignedPayload)); s != nil || err != nil {
		return s, err
	}
	if aws.ServiceOf(r) == "" {
		return nil, nil
	}
	return c.readV2(r, hostBucket)
}

// readV2 reads S3's own signature of version 2 from the header or the query.
func (c *call) readV2(r *http.Request, hostBucket string) (*aws.Signature, error) {
	if c.header.Get("X-Amz-Security-Token") != "" {
		return nil, aws.Errorf(http.StatusForbidden, aws.UnknownKey, "There are no session tokens.")
	}
	s, signature, date := &aws.Signature{}, "", r.Header.Get("Date")
	if credential, ok := strings.CutPrefix(r.Header.Get("Authorization"), "AWS "); ok {
		s.Access, signature, _ = strings.Cut(credential, ":")
		at, err := mail.ParseDate(cmp.Or(r.Header.Get("X-Amz-Date"), date))
		if err != nil {
			return nil, denied("AWS authentication requires a valid Date or x-amz-date header")
		}
		if s.At = at; r.Header.Get("X-Amz-Date") != "" {
			date = ""
		}
	} else {
		s.Access, signature, date = c.query.Get("AWSAccessKeyId"), c.query.Get("Signature"), c.query.Get("Expires")
		seconds, err := strconv.ParseUint(date, 10, 40)
		if err != nil {
			return nil, denied("Query-string authentication requires the Signature, Expires and AWSAccessKeyId " +
				"parameters")
		}
		s.Expires = time.Unix(int64(seconds), 0)
	}
	head := strings.Join([]string{r.Method, c.header.Get("Content-Md5"), c.header.Get("Content-Type"), date, ""}, "\n")
	for _, name := range slices.SortedFunc(maps.Keys(c.header), func(a, b string) int {
		return strings.Compare(strings.ToLower(a), strings.ToLower(b))
	}) {
		if strings.HasPrefix(name, "X-Amz-") {
			head += strings.ToLower(name) + ":" + strings.Join(c.header[name], ",") + "\n"
		}
	}
	if hostBucket != "" {
		head += "/" + hostBucket
	}
	paths := []string{r.URL.EscapedPath()}
	if c.Key == "" && hostBucket == "" && c.Bucket != "" { // botocore signs a slash that it does not send
		paths = append(paths, "/"+c.Bucket+"/")
	}
	s.Matches = func(secret string) bool {
		return slices.ContainsFunc(paths, func(path string) bool {
			return matchesV2(secret, head+path+c.resourcesV2(r.Method), signature)
		})
	}
	return s, nil
}

func matchesV2(secret, text, signature string) bool {
	want, err := awssign.S3(secret, text)
	return err == nil && awssign.Equal(want, signature)
}

// resourcesV2 returns the part of the query that version 2 signs. It has every parameter that selects an action,
// except the one that only changes the form of a list.
func (c *call) resourcesV2(method string) string {
	var signed []string
	for _, name := range slices.Sorted(maps.Keys(c.query)) {
		if name == "partNumber" || name == "versionId" || strings.HasPrefix(name, "response-") ||
			(selects(method, name) && name != "list-type") {
			if value := c.query.Get(name); value != "" {
				name += "=" + value
			}
			signed = append(signed, name)
		}
	}
	if signed == nil {
		return ""
	}
	return "?" + strings.Join(signed, "&")
}
