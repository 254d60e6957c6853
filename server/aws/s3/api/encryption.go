package api

import (
	"net/http"

	"github.com/kilonova-cloud/kilonova/nomadlike/entity/objects"
	"github.com/kilonova-cloud/kilonova/server/aws/s3"
)

func init() {
	define("GetBucketEncryption", "GET /BUCKET?encryption", s3.RuleRead, getEncryption)
	define("PutBucketEncryption", "PUT /BUCKET?encryption", s3.RuleManage, putEncryption).
		differs("Only `AES256`. Keys of customers are refused, whatever `BlockedEncryptionTypes` says.")
	define("DeleteBucketEncryption", "DELETE /BUCKET?encryption", s3.RuleManage, func(c *call) (any, error) {
		return http.StatusNoContent, c.updateBucket(func(b *objects.Bucket) { b.Encryption = nil })
	}).differs("New objects are then encrypted only if their request asks for it.")
}

const encryptionHeader, aes256 = "X-Amz-Server-Side-Encryption", "AES256"

var ciphers = choiceOf(aes256, "aws:kms aws:kms:dsse aws:fsx")

// wantsEncryption relies on checkForm, which refuses other values than aes256.
func (c *call) wantsEncryption() bool { return c.header.Get(encryptionHeader) != "" }

func (c *call) setEncryption(encrypted bool) {
	if encrypted {
		c.Writer.Header().Set(encryptionHeader, aes256)
	}
}

type encryptionConfiguration struct {
	strict
	Rule []encryptionRule
}

type encryptionRule struct {
	strict
	Default          *defaultEncryption `xml:"ApplyServerSideEncryptionByDefault"`
	BucketKeyEnabled bool
	Blocked          *blockedEncryption `xml:"BlockedEncryptionTypes"`
}

type defaultEncryption struct {
	strict
	SSEAlgorithm   string
	KMSMasterKeyID string `xml:",omitempty"`
}

type blockedEncryption struct {
	strict
	EncryptionType string // the two values exclude each other
}

func getEncryption(c *call) (any, error) {
	b, err := c.bucket(s3.Inspect)
	if err != nil {
		return nil, err
	}
	if b.Encryption == nil {
		return nil, unconfigured("ServerSideEncryptionConfigurationNotFoundError")
	}
	rule := encryptionRule{Default: &defaultEncryption{SSEAlgorithm: aes256}, BucketKeyEnabled: b.Encryption.BucketKey}
	if b.Encryption.Blocked != "" {
		rule.Blocked = &blockedEncryption{EncryptionType: b.Encryption.Blocked}
	}
	return root{"ServerSideEncryptionConfiguration", encryptionConfiguration{Rule: []encryptionRule{rule}}}, nil
}

func putEncryption(c *call) (any, error) {
	var in encryptionConfiguration
	if err := c.decodeFor(s3.Manage, &in, maxSettings); err != nil {
		return nil, err
	}
	if len(in.Rule) != 1 {
		return nil, malformedXML("There must be one rule.")
	}
	stored, err := in.Rule[0].stored()
	if err != nil {
		return nil, err
	}
	return http.StatusOK, c.updateBucket(func(b *objects.Bucket) { b.Encryption = stored })
}

// stored returns the setting. As in AWS, a rule that names no algorithm has AES256.
func (r encryptionRule) stored() (*objects.Encryption, error) {
	e := &objects.Encryption{BucketKey: r.BucketKeyEnabled}
	if r.Default != nil {
		if err := ciphers.check("MalformedXML", "SSEAlgorithm", r.Default.SSEAlgorithm); err != nil {
			return nil, err
		}
		if r.Default.KMSMasterKeyID != "" {
			return nil, badArgument("AES256 takes no KMSMasterKeyID.")
		}
	}
	if r.Blocked != nil && r.Blocked.EncryptionType != "" {
		e.Blocked = r.Blocked.EncryptionType
		return e, choiceOf("NONE SSE-C", "").check("MalformedXML", "EncryptionType", e.Blocked)
	}
	if r.Default == nil {
		return nil, malformedXML("The rule needs ApplyServerSideEncryptionByDefault or BlockedEncryptionTypes.")
	}
	return e, nil
}
