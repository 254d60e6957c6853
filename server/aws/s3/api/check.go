package api

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

// choice has the values that AWS has for a field: those that work here, and the others.
type choice struct{ present, absent []string }

func choiceOf(present, absent string) choice {
	return choice{strings.Fields(present), strings.Fields(absent)}
}

// check returns 501 for an absent value, and 400 with a code for an unknown one.
func (c choice) check(code, field, value string) error {
	switch {
	case slices.Contains(c.present, value):
		return nil
	case slices.Contains(c.absent, value):
		return notImplemented("The value %s of %s is not implemented.", value, field)
	case len(c.present) == 0:
		return invalid(code, "Invalid %s %q.", field, value)
	}
	return invalid(code, "Invalid %s %q (want %s).", field, value, strings.Join(c.present, ", "))
}

// spell returns the present value that differs from a text only in letter case, or else the text.
func (c choice) spell(text string) string {
	for _, value := range c.present {
		if strings.EqualFold(value, text) {
			return value
		}
	}
	return text
}

// headerChoices are checked for every action, in any letter case. An empty header asks for nothing.
var headerChoices = map[string]choice{
	encryptionHeader:                         ciphers,
	encryptionHeader + "-Bucket-Key-Enabled": choiceOf("false true", ""), // affects only keys of KMS
	encryptionHeader + "-Customer-Algorithm": choiceOf("", aes256),
	ownershipHeader:                          ownerships,
	"X-Amz-Bucket-Object-Lock-Enabled":       choiceOf("false", "true"),
	"X-Amz-Bucket-Namespace":                 choiceOf("global", "account-regional"),
	"X-Amz-Object-Lock-Mode":                 choiceOf("", "GOVERNANCE COMPLIANCE"),
	"X-Amz-Object-Lock-Legal-Hold":           choiceOf("", "ON OFF"),
	"X-Amz-Storage-Class": choiceOf(storageClass, `REDUCED_REDUNDANCY STANDARD_IA ONEZONE_IA INTELLIGENT_TIERING
		GLACIER GLACIER_IR DEEP_ARCHIVE OUTPOSTS SNOW EXPRESS_ONEZONE FSX_OPENZFS FSX_ONTAP`),
	copySource + "-Server-Side-Encryption-Customer-Algorithm": choiceOf("", aes256),
}

var (
	// absentHeaders begin the names of further headers that ask for what is not there.
	absentHeaders = []string{encryptionHeader, copySource + "-Server-Side-Encryption", "X-Amz-Object-Lock-",
		"X-Amz-Website-Redirect-Location", "X-Amz-Write-Offset-Bytes", "X-Amz-If-Match-", "X-Amz-Rename-Source",
		"X-Amz-Mfa"}
	// listHeaders begin the names of those that may have several values.
	listHeaders = []string{"X-Amz-Meta-", "X-Amz-Grant-", "X-Amz-Object-Attributes", "X-Amz-User-Agent",
		copySource + "-If-Match", copySource + "-If-None-Match"}
)

func beginsWithAny(name string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}

func differ(values []string) bool {
	return slices.ContainsFunc(values, func(v string) bool { return v != values[0] })
}

// checkForm refuses a request that is malformed or ambiguous, or that the action would carry out only in part.
func (c *call) checkForm(a *action) error {
	if a == preflight { // its URL is that of another action, whose errors the page must be able to read
		return nil
	}
	for name, values := range c.header { // order-free: any of them is refused
		if err := checkHeader(name, values); err != nil {
			return err
		}
	}
	for name, values := range c.query { // order-free: as above
		if (arguments[name] || subresources[name]) && name != "tagKeys" && differ(values) {
			return badArgument("The parameter %s has several values.", name)
		}
	}
	switch ownership := c.ownership(); {
	case c.query.Has("uploadId") && c.query.Get("uploadId") == "":
		return badArgument("The uploadId is empty.")
	case c.wantsEncryption() && !a.hasEncryption:
		return badArgument("%s cannot ask for encryption.", a.name)
	case ownership != "" && ownership != objects.ObjectWriter && a.name != "CreateBucket":
		return badArgument("%s cannot set the ownership.", a.name)
	}
	return cmp.Or(c.checkVersion(a), c.checkWrite(a))
}

func checkHeader(name string, values []string) error {
	if !strings.HasPrefix(name, "X-Amz-") && name != "Content-Md5" {
		return nil
	}
	switch known, hasChoice := headerChoices[name]; {
	case differ(values) && !beginsWithAny(name, listHeaders):
		return badArgument("The header %s has several values.", strings.ToLower(name))
	case values[0] == "":
	case name == "X-Amz-Storage-Class":
		return known.check("InvalidStorageClass", strings.ToLower(name), known.spell(values[0]))
	case hasChoice:
		return known.check("InvalidArgument", strings.ToLower(name), known.spell(values[0]))
	case beginsWithAny(name, absentHeaders):
		return notImplemented("The header %s asks for a function that is not implemented.", strings.ToLower(name))
	}
	return nil
}

// checkVersion lets all actions name the null version while it is the only one.
func (c *call) checkVersion(a *action) error {
	switch {
	case !c.query.Has("versionId"):
		return nil
	case !objects.ValidVersion(c.Path.Version):
		return s3.ErrVersion
	case a.hasVersions:
		return nil
	}
	b, err := c.s3.Peek(c.Context(), c.Bucket)
	if c.Path.Version != objects.NullVersion || (b != nil && b.Versioning != "") {
		return badArgument("%s takes no versionId.", a.name)
	}
	return err
}

func (c *call) checkWrite(a *action) error {
	if !a.writes() {
		return nil
	}
	for _, name := range writeConditions {
		if c.Header[name] != nil && !a.hasConditions {
			return notImplemented("%s cannot have the header %s.", a.name, name)
		}
	}
	switch part := c.Header.Get("Content-Range"); {
	case part != "" && !c.query.Has("uploadId") && !c.isWhole(part):
		return invalid("InvalidRequest", "A write replaces the whole object, and cannot have a Content-Range.")
	case c.header[copySource] != nil && c.ContentLength > 0 && c.header.Get(decodedLength) != "0":
		return invalid("InvalidRequest", "A request cannot have both a source to copy and a body.")
	}
	return nil
}

// isWhole reports whether a Content-Range says that the body has all data of the object.
func (c *call) isWhole(part string) bool {
	size := c.ContentLength
	if strings.HasPrefix(c.header.Get(contentHash), "STREAMING-") {
		size, _ = strconv.ParseInt(c.header.Get(decodedLength), 10, 64) // unchunk refuses an invalid one
	}
	return part == fmt.Sprintf("bytes 0-%d/%d", size-1, size) || (size == 0 && part == "bytes */0")
}
