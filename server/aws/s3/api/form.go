package api

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kilonova-cloud/kilonova/server/aws"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/httpapi"
	"github.com/kilonova-cloud/kilonova/server/identity/awssign"
)

// maxFields is how many bytes of a form are read before its signature is verified.
const maxFields = 32 << 10

// propertyHeaders begin the names of headers that describe a new object.
var propertyHeaders = []string{"X-Amz-Grant-", "X-Amz-Meta-", "X-Amz-Tagging"}

var postObject *action

func init() {
	postObject = define("PostObject", "POST /BUCKET", s3.RuleWrite, postForm).encrypting()
	postObject.differs("A form must be signed, and have a `Content-Length`.")
}

// form is an upload from a browser. Its fields are in call.header.
type form struct {
	body   *switchable
	file   *multipart.Part
	policy struct {
		Expiration time.Time
		Conditions conditionList
	}
}

// conditionList has the conditions of a policy.
type conditionList []any

// UnmarshalJSON adds to the list, so that a policy which has the key twice loses no condition.
func (l *conditionList) UnmarshalJSON(text []byte) error {
	var more []any
	err := json.Unmarshal(text, &more)
	*l = append(*l, more...)
	return err
}

// switchable is a reader whose source the handler replaces with one that notices a revocation.
type switchable struct{ io.Reader }

func isForm(r *http.Request) bool {
	return r.Method == http.MethodPost && strings.HasPrefix(r.Header.Get("Content-Type"), "multipart/form-data")
}

func badForm(format string, args ...any) error {
	return invalid("MalformedPOSTRequest", format, args...)
}

func badPolicy(format string, args ...any) error {
	return invalid("InvalidPolicyDocument", format, args...)
}

// openForm reads the fields before the file, and their signature.
func (c *call) openForm(r *http.Request) error {
	_, params, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
	if err != nil || !isForm(r) || r.ContentLength < 0 {
		return badForm("A POST to a bucket must be multipart/form-data with a Content-Length.")
	}
	outside := c.header
	c.form, c.header = &form{body: &switchable{io.LimitReader(r.Body, maxFields)}}, http.Header{}
	for parts := multipart.NewReader(c.form.body, params["boundary"]); c.form.file == nil; {
		part, err := parts.NextRawPart()
		if err != nil {
			return badForm("The form must have the field file, after at most %d KiB of others.",
				(maxFields-maxLine)>>10)
		}
		if strings.EqualFold(part.FormName(), "file") {
			c.form.file = part
			continue
		}
		value, err := io.ReadAll(part)
		if name := part.FormName(); err != nil || !validHeader(name) || c.header.Values(name) != nil {
			return badForm("The field %q is invalid, repeated or too long.", name)
		}
		c.header.Set(part.FormName(), string(value))
	}
	for name, values := range outside { // order-free: any of them is refused
		describes := beginsWithAny(name, absentHeaders) || beginsWithAny(name, propertyHeaders)
		if describes && values[0] != c.header.Get(name) {
			return badArgument("A form takes %s only as a field.", strings.ToLower(name))
		}
	}
	if acl := outside.Get("X-Amz-Acl"); acl != "" && acl != cmp.Or(c.header.Get("Acl"), "private") {
		return badArgument("A form takes an ACL only as the field acl.")
	}
	if c.header.Get("Key") == "" {
		return badArgument("A form needs the field key, before the file.")
	}
	return c.readFormSignature()
}

func (c *call) readFormSignature() error {
	text := c.header.Get("Policy")
	isSigned := cmp.Or(c.header.Get("Signature"), c.header.Get("X-Amz-Signature")) != ""
	if isSigned != (text != "") {
		return badArgument("A form needs both a policy and its signature.")
	}
	if text == "" {
		return denied("A form needs a signed policy.")
	}
	document, err := base64.StdEncoding.DecodeString(text)
	if err != nil || json.Unmarshal(document, &c.form.policy) != nil || c.form.policy.Expiration.IsZero() ||
		len(c.form.policy.Conditions) == 0 {
		return badPolicy("Invalid Policy (want JSON in base64, with expiration and conditions).")
	}
	if c.header.Get("X-Amz-Security-Token") != "" {
		return aws.Errorf(http.StatusForbidden, aws.UnknownKey, "There are no session tokens.")
	}
	c.signature = &aws.Signature{Access: c.header.Get("AWSAccessKeyId"), Expires: c.form.policy.Expiration,
		Matches: func(secret string) bool { return matchesV2(secret, text, c.header.Get("Signature")) }}
	if c.signature.Access != "" {
		return nil
	}
	params := url.Values{}
	for _, name := range []string{"X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Date", "X-Amz-Signature"} {
		params.Set(name, c.header.Get(name))
	}
	claim, err := awssign.ClaimOf(awssign.Request{Params: params})
	if err != nil || claim.Service != "s3" {
		return badArgument("A form needs x-amz-algorithm, x-amz-credential, x-amz-date and x-amz-signature, or " +
			"AWSAccessKeyId and signature.")
	}
	c.signature.Access = claim.Access
	c.signature.Matches = func(secret string) bool {
		return awssign.Equal(claim.Signer(secret).Policy(text), claim.Signature)
	}
	return nil
}

// checkPolicy requires that the fields meet all conditions, and that each has one. It returns the file's limits.
func (c *call) checkPolicy() (least, most int64, err error) {
	covered := map[string]bool{"Policy": true, "Awsaccesskeyid": true, "Signature": true, "X-Amz-Signature": true}
	most = s3.MaxSize
	var conditions [][]any
	for _, condition := range c.form.policy.Conditions {
		if exact, ok := condition.(map[string]any); ok {
			for name, value := range exact { // order-free: all must hold
				conditions = append(conditions, []any{"eq", "$" + name, value})
			}
		} else if list, _ := condition.([]any); len(list) == 3 {
			conditions = append(conditions, list)
		} else {
			return 0, 0, badPolicy("Invalid Policy: invalid condition %v.", condition)
		}
	}
	for _, condition := range conditions {
		operator := strings.ToLower(fmt.Sprint(condition[0]))
		field, isField := strings.CutPrefix(fmt.Sprint(condition[1]), "$")
		want, isText := condition[2].(string)
		switch field = http.CanonicalHeaderKey(field); {
		case operator == "content-length-range":
			low, lowErr := strconv.ParseFloat(fmt.Sprint(condition[1]), 64)
			high, highErr := strconv.ParseFloat(fmt.Sprint(condition[2]), 64)
			if lowErr != nil || highErr != nil || !(0 <= low && low <= high) {
				return 0, 0, badPolicy("Invalid Policy: invalid condition %v.", condition)
			}
			least, most = max(least, int64(min(low, s3.MaxSize+1))), int64(min(float64(most), high))
		case operator != "eq" && operator != "starts-with" || !isField || !isText:
			return 0, 0, badPolicy("Invalid Policy: invalid condition %v.", condition)
		case !holds(operator, field, c.header.Get(field), want):
			return 0, 0, denied("Invalid according to Policy: Policy Condition failed: %v", condition)
		default:
			covered[field] = true
		}
	}
	for name := range c.header { // order-free: any of them is refused
		if !covered[name] && !strings.HasPrefix(name, "X-Ignore-") {
			return 0, 0, denied("Invalid according to Policy: Extra input fields: %s", strings.ToLower(name))
		}
	}
	return least, most, nil
}

func holds(operator, field, value, want string) bool {
	if operator == "eq" {
		return value == want
	}
	values := []string{value}
	if field == "Content-Type" { // browsers go by the last type of a list
		values = strings.Split(value, ",")
	}
	return !slices.ContainsFunc(values, func(v string) bool { return !strings.HasPrefix(v, want) })
}

// bounded is the file of a form. It fails if its size is outside of the policy's limits.
type bounded struct {
	file, rest  io.Reader
	least, most int64 // bytes that are still to come
}

func (b *bounded) Read(p []byte) (int, error) {
	n, err := b.file.Read(p)
	switch b.least, b.most = b.least-int64(n), b.most-int64(n); {
	case b.most < 0:
		return 0, invalid("EntityTooLarge", "Your proposed upload exceeds the maximum allowed size")
	case err == io.EOF && b.least > 0:
		return 0, invalid("EntityTooSmall", "Your proposed upload is smaller than the minimum allowed size")
	case err == io.EOF: // the fields after the file are ignored
		_, failed := io.Copy(io.Discard, io.LimitReader(b.rest, maxFields))
		err = cmp.Or(failed, err)
	}
	return n, bodyError(err)
}

func postForm(c *call) (any, error) {
	c.Key = strings.ReplaceAll(c.header.Get("Key"), "${filename}", c.form.file.FileName())
	c.header.Set("Key", c.Key)
	c.header.Set("Bucket", c.Bucket)
	least, most, err := c.checkPolicy()
	if err != nil {
		return nil, err
	}
	t, err := c.formTarget()
	if err != nil {
		return nil, err
	}
	c.form.body.Reader = &patient{call: c, from: c.Request.Request.Body}
	body := &s3.Body{Reader: &bounded{c.form.file, c.form.body, least, most}, Size: min(most, c.ContentLength),
		AtMost: true}
	if err := c.expect(body); err != nil {
		return nil, err
	}
	o, err := c.put(t, body)
	if err != nil {
		return nil, err
	}
	return c.answerForm(c.written(o))
}

// formTarget is target for the fields of a form, two of which differ from the headers.
func (c *call) formTarget() (t s3.Target, err error) {
	if acl := c.header.Get("Acl"); acl != "" {
		if cmp.Or(c.header.Get("X-Amz-Acl"), acl) != acl {
			return t, badArgument("The fields acl and x-amz-acl differ.")
		}
		c.header.Set("X-Amz-Acl", acl)
	}
	if t, err = c.target(); err != nil {
		return t, err
	}
	for _, h := range t.Headers {
		if !validHeader(h.Key, h.Value) {
			return t, badArgument("The field %s is no valid header.", h.Key)
		}
	}
	if text := c.header.Get("Tagging"); text != "" {
		var in tagging
		if err := parseXML([]byte(text), &in); err != nil {
			return t, err
		}
		if t.Tags != nil && !slices.Equal(t.Tags, in.TagSet.pairs()) {
			return t, badArgument("The fields tagging and x-amz-tagging differ.")
		}
		t.Tags = in.TagSet.pairs()
	}
	return t, nil
}

func (c *call) answerForm(o written) (any, error) {
	h := c.Writer.Header()
	to, err := url.Parse(cmp.Or(c.header.Get("Success_action_redirect"), c.header.Get("Redirect")))
	if err == nil && (to.Scheme == "http" || to.Scheme == "https") {
		result := url.Values{"bucket": {o.Bucket}, "key": {o.Key}, "etag": {o.ETag}}
		to.RawQuery = strings.TrimPrefix(to.RawQuery+"&"+result.Encode(), "&")
		h.Set("Location", to.String())
		return http.StatusSeeOther, nil
	}
	switch h.Set("Location", o.Location); c.header.Get("Success_action_status") {
	case "200":
		return http.StatusOK, nil
	case "201":
		d, err := document(root{"PostResponse", o})
		if err != nil {
			return nil, err
		}
		h.Set("Content-Type", d.Type)
		c.Writer.WriteHeader(http.StatusCreated)
		_, _ = c.Writer.Write(d.Body) // the client has gone
		return httpapi.Written, nil
	}
	return http.StatusNoContent, nil
}
