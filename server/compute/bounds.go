package compute

import (
	"encoding/base64"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/instances"
)

// The bounds of an instance's fields, as in Nova. The API's schemas use them, too. Lengths count
// characters.
const (
	MaxText         = 255 // length of a name, description, host name or value of metadata
	MaxTagLength    = 60
	MaxUserData     = 65535 // length in base64
	MaxTrustedCerts = 50

	PrintablePattern   = `^[^\p{C}\p{Zl}\p{Zp}]*$` // no control characters or line separators
	HostnamePattern    = `^[a-zA-Z0-9-._]*$`
	MetadataKeyPattern = `^[a-zA-Z0-9-_:. ]{1,255}$`
	TagPattern         = `^[^,/]*$`
)

var (
	printableForm   = regexp.MustCompile(PrintablePattern)
	hostnameForm    = regexp.MustCompile(HostnamePattern)
	metadataKeyForm = regexp.MustCompile(MetadataKeyPattern)
	tagForm         = regexp.MustCompile(TagPattern)
)

// Validate returns KindInvalid if a text or list that the instance would store is out of bounds. It
// reads no state. Requests over HTTP fail earlier, with the messages of their schemas.
func (spec *CreateSpec) Validate() error {
	switch {
	case strings.TrimSpace(spec.Name) == "" || !fits(spec.Name, MaxText, printableForm):
		return invalid("invalid name %.80q (want 1 to %d printable characters)", spec.Name, MaxText)
	case spec.Description != nil && !fits(*spec.Description, MaxText, printableForm):
		return invalid("invalid description (want at most %d printable characters)", MaxText)
	case !fits(spec.Hostname, MaxText, hostnameForm):
		return invalid("invalid host name %.80q (want at most %d letters, digits and -._)", spec.Hostname, MaxText)
	case base64.StdEncoding.EncodedLen(len(spec.UserData)) > MaxUserData:
		return invalid("the user data has %d bytes (want at most %d)", len(spec.UserData), MaxUserData/4*3)
	case len(spec.Tags) > instances.MaxInstanceTags:
		return invalid("%d tags are too many (want at most %d)", len(spec.Tags), instances.MaxInstanceTags)
	case len(spec.TrustedCerts) > MaxTrustedCerts:
		return invalid("%d trusted certificates are too many (want at most %d)", len(spec.TrustedCerts),
			MaxTrustedCerts)
	}
	for _, tag := range spec.Tags {
		if tag == "" || !fits(tag, MaxTagLength, tagForm) {
			return invalid("invalid tag %.80q (want 1 to %d characters without , and /)", tag, MaxTagLength)
		}
	}
	for key, value := range spec.Metadata {
		if !metadataKeyForm.MatchString(key) {
			return invalid("invalid metadata key %.80q (want one that matches %s)", key, MetadataKeyPattern)
		}
		if utf8.RuneCountInString(value) > MaxText {
			return invalid("the metadata value of %q is too long (want at most %d characters)", key, MaxText)
		}
	}
	return nil
}

func fits(text string, maxLength int, form *regexp.Regexp) bool {
	return utf8.RuneCountInString(text) <= maxLength && form.MatchString(text)
}
