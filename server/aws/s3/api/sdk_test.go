//go:build aws

// These tests check the shapes with AWS's client. As those of EC2, they need the tag aws.

package api

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"
	"time"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	"github.com/stretchr/testify/require"

	"github.com/kilonova-cloud/kilonova/server/aws/s3"
	"github.com/kilonova-cloud/kilonova/server/aws/sdktest"
)

var box, key = new("box"), new("dir/a b+ü")

// sdk returns the owner's client. It has no other source of credentials, so nothing probes a metadata address.
// With TLS it sends chunks and trailers.
func (c *cloud) sdk(tls bool) *awss3.Client {
	o := awss3.Options{Region: "us-east-1", BaseEndpoint: new("http://" + domain), HTTPClient: c.client,
		RetryMaxAttempts: 1, RequestChecksumCalculation: sdk.RequestChecksumCalculationWhenSupported,
		ResponseChecksumValidation: sdk.ResponseChecksumValidationWhenSupported,
		Credentials: sdk.CredentialsProviderFunc(func(context.Context) (sdk.Credentials, error) {
			return sdk.Credentials{AccessKeyID: c.owner.Access, SecretAccessKey: c.owner.Secret}, nil
		})}
	if tls {
		target, _ := url.Parse(c.Endpoint)
		proxy := httputil.NewSingleHostReverseProxy(target)
		proxy.Transport = c.client.Transport
		server := httptest.NewTLSServer(proxy)
		c.t.Cleanup(server.Close)
		o.BaseEndpoint, o.HTTPClient, o.UsePathStyle = &server.URL, server.Client(), true
	}
	o.HTTPClient = sdktest.Client{HTTP: o.HTTPClient.(*http.Client)}
	return awss3.New(o)
}

// must calls a method of the SDK, and requires that it succeeds.
func must[In, Out, Option any](t *testing.T, method func(context.Context, *In, ...Option) (*Out, error), in *In) *Out {
	t.Helper()
	out, err := method(t.Context(), in)
	require.NoError(t, err)
	return out
}

// fails requires that a method of the SDK fails with a code.
func fails[In, Out, Option any](t *testing.T, code string, method func(context.Context, *In, ...Option) (*Out, error),
	in *In) {
	t.Helper()
	_, err := method(t.Context(), in)
	refusal, ok := errors.AsType[smithy.APIError](err)
	require.True(t, ok, "want %s, got %v", code, err)
	require.Equal(t, code, refusal.ErrorCode(), refusal.ErrorMessage())
}

// content also makes the SDK verify the checksum.
func content(t *testing.T, out *awss3.GetObjectOutput) string {
	defer out.Body.Close()
	data, err := io.ReadAll(out.Body)
	require.NoError(t, err)
	return string(data)
}

func TestSDKObjects(t *testing.T) {
	c := newCloud(t)
	for _, client := range []*awss3.Client{c.sdk(false), c.sdk(true)} {
		for _, algorithm := range []types.ChecksumAlgorithm{"CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"} {
			put := must(t, client.PutObject, &awss3.PutObjectInput{Bucket: box, Key: key,
				Body: strings.NewReader("data"), ChecksumAlgorithm: algorithm, Metadata: map[string]string{"a": "b"},
				Tagging: new("t=1")})
			got := must(t, client.GetObject, &awss3.GetObjectInput{Bucket: box, Key: key})
			require.Equal(t,
				[]any{"data", put.ETag, map[string]string{"a": "b"}, int32(1), types.ChecksumTypeFullObject},
				[]any{content(t, got), got.ETag, got.Metadata, *got.TagCount, got.ChecksumType})
			require.Nil(t, got.ContentEncoding)
		}
		copied := must(t, client.CopyObject, &awss3.CopyObjectInput{Bucket: box, Key: new("copy"),
			CopySource: new("box/dir/a%20b%2B%C3%BC"), ChecksumAlgorithm: "CRC32", MetadataDirective: "REPLACE"})
		head := must(t, client.HeadObject, &awss3.HeadObjectInput{Bucket: box, Key: new("copy"),
			ChecksumMode: "ENABLED"})
		require.Equal(t, *copied.CopyObjectResult.ChecksumCRC32, *head.ChecksumCRC32)
		require.Empty(t, head.Metadata)
		require.Len(t, must(t, client.GetObjectTagging,
			&awss3.GetObjectTaggingInput{Bucket: box, Key: new("copy")}).TagSet, 1)
		fails(t, "NotFound", client.HeadObject, &awss3.HeadObjectInput{Bucket: box, Key: new("none")})
		deleted := must(t, client.DeleteObjects, &awss3.DeleteObjectsInput{Bucket: box, Delete: &types.Delete{
			Objects: []types.ObjectIdentifier{{Key: key, VersionId: new("null")}, {Key: new("copy"), ETag: new("x")}}}})
		require.Equal(t, []string{*key, "PreconditionFailed"},
			[]string{*deleted.Deleted[0].Key, *deleted.Errors[0].Code})
	}
	presigned := must(t, awss3.NewPresignClient(c.sdk(false)).PresignPutObject,
		&awss3.PutObjectInput{Bucket: box, Key: key})
	c.ok(anonymous, "PUT "+presigned.URL, "presigned")
}

func TestSDKLists(t *testing.T) {
	c := newCloud(t)
	client := c.sdk(false)
	for _, key := range []string{"a", "b/1", "b/2", "c", "d/1"} {
		c.ok(c.owner, "PUT /box/"+key, "x")
		c.upload("/box/" + key)
		c.upload("/box/" + key)
	}
	var entries []string
	for pages := awss3.NewListObjectsV2Paginator(client, &awss3.ListObjectsV2Input{Bucket: box, Delimiter: new("/"),
		MaxKeys: new(int32(1)), StartAfter: new("a")}); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 1, *page.KeyCount)
		if len(page.Contents) > 0 {
			entries = append(entries, *page.Contents[0].Key)
		} else {
			entries = append(entries, *page.CommonPrefixes[0].Prefix)
		}
	}
	require.Equal(t, []string{"b/", "c", "d/"}, entries)
	old := must(t, client.ListObjects, &awss3.ListObjectsInput{Bucket: box, Marker: new("a"), MaxKeys: new(int32(2))})
	o := old.Contents[0]
	require.Equal(t, []any{true, "b/2", int64(1), string(c.owner.Project), c.Now().Unix()},
		[]any{*old.IsTruncated, *old.NextMarker, *o.Size, *o.Owner.ID, o.LastModified.Unix()})
	v := must(t, client.ListObjectVersions, &awss3.ListObjectVersionsInput{Bucket: box, Prefix: new("b/")}).Versions
	require.Equal(t, []any{2, "null", true}, []any{len(v), *v[0].VersionId, *v[0].IsLatest})
	ids := map[string]bool{}
	for pages := awss3.NewListMultipartUploadsPaginator(client, &awss3.ListMultipartUploadsInput{Bucket: box,
		MaxUploads: new(int32(3))}); pages.HasMorePages(); {
		page, err := pages.NextPage(t.Context())
		require.NoError(t, err)
		for _, u := range page.Uploads {
			require.False(t, ids[*u.UploadId])
			ids[*u.UploadId] = true
		}
	}
	require.Len(t, ids, 10)
	c.ok(c.owner, "PUT /second", "")
	first := must(t, client.ListBuckets, &awss3.ListBucketsInput{MaxBuckets: new(int32(1))})
	rest := must(t, client.ListBuckets, &awss3.ListBucketsInput{ContinuationToken: first.ContinuationToken})
	require.Equal(t, []string{"box", "second"}, []string{*first.Buckets[0].Name, *rest.Buckets[0].Name})
}

func TestSDKMultipart(t *testing.T) {
	c, large := newCloud(t), strings.Repeat("x", s3.MinPartSize)
	client := c.sdk(true)
	for algorithm, kind := range map[types.ChecksumAlgorithm]types.ChecksumType{"CRC64NVME": "FULL_OBJECT",
		"SHA256": "COMPOSITE"} {
		u := must(t, client.CreateMultipartUpload, &awss3.CreateMultipartUploadInput{Bucket: box, Key: key,
			ChecksumAlgorithm: algorithm})
		require.Equal(t, kind, u.ChecksumType)
		in := &awss3.CompleteMultipartUploadInput{Bucket: box, Key: key, UploadId: u.UploadId,
			MultipartUpload: &types.CompletedMultipartUpload{}, MpuObjectSize: new(int64(len(large) + 3))}
		for i, data := range []string{large, "end"} {
			n := new(int32(i + 1))
			p := must(t, client.UploadPart, &awss3.UploadPartInput{Bucket: box, Key: key, UploadId: u.UploadId,
				PartNumber: n, Body: strings.NewReader(data), ChecksumAlgorithm: algorithm})
			in.MultipartUpload.Parts = append(in.MultipartUpload.Parts, types.CompletedPart{PartNumber: n, ETag: p.ETag,
				ChecksumCRC64NVME: p.ChecksumCRC64NVME, ChecksumSHA256: p.ChecksumSHA256})
		}
		listed := must(t, client.ListParts, &awss3.ListPartsInput{Bucket: box, Key: key, UploadId: u.UploadId,
			MaxParts: new(int32(1))})
		require.Equal(t, []any{true, "1", int64(len(large)), algorithm}, []any{*listed.IsTruncated,
			*listed.NextPartNumberMarker, *listed.Parts[0].Size, listed.ChecksumAlgorithm})
		wrong := *in
		wrong.ChecksumCRC64NVME = new("AAAAAAAAAAA=")
		fails(t, "BadDigest", client.CompleteMultipartUpload, &wrong)
		require.Equal(t, kind, must(t, client.CompleteMultipartUpload, in).ChecksumType)
		require.True(t, large+"end" == content(t,
			must(t, client.GetObject, &awss3.GetObjectInput{Bucket: box, Key: key})))
		require.Equal(t, "end", content(t, must(t, client.GetObject, &awss3.GetObjectInput{Bucket: box, Key: key,
			PartNumber: new(int32(2))})))
		a := must(t, client.GetObjectAttributes, &awss3.GetObjectAttributesInput{Bucket: box, Key: key,
			ObjectAttributes: types.ObjectAttributes("").Values()})
		require.Equal(t, []any{*in.MpuObjectSize, kind, int32(2), in.MultipartUpload.Parts[1].ChecksumSHA256},
			[]any{*a.ObjectSize, a.Checksum.ChecksumType, *a.ObjectParts.TotalPartsCount,
				a.ObjectParts.Parts[1].ChecksumSHA256})
	}
}

func TestSDKBucketSettings(t *testing.T) {
	c := newCloud(t)
	client, b := c.sdk(false), new("settings")
	tags := []types.Tag{{Key: new("a"), Value: new("b")}}
	must(t, client.CreateBucket, &awss3.CreateBucketInput{Bucket: b, ObjectOwnership: "ObjectWriter",
		CreateBucketConfiguration: &types.CreateBucketConfiguration{LocationConstraint: "eu-west-1", Tags: tags}})
	must(t, client.DeletePublicAccessBlock, &awss3.DeletePublicAccessBlockInput{Bucket: b})
	must(t, client.PutBucketAcl, &awss3.PutBucketAclInput{Bucket: b, ACL: "public-read"})
	require.Equal(t, tags, must(t, client.GetBucketTagging, &awss3.GetBucketTaggingInput{Bucket: b}).TagSet)
	require.Equal(t, "us-east-1", *must(t, client.HeadBucket, &awss3.HeadBucketInput{Bucket: b}).BucketRegion)
	require.Empty(t, must(t, client.GetBucketLocation, &awss3.GetBucketLocationInput{Bucket: b}).LocationConstraint)
	require.Empty(t, must(t, client.GetBucketVersioning, &awss3.GetBucketVersioningInput{Bucket: b}).Status)
	fails(t, "NoSuchBucketPolicy", client.GetBucketPolicy, &awss3.GetBucketPolicyInput{Bucket: b})
	acl := must(t, client.GetBucketAcl, &awss3.GetBucketAclInput{Bucket: b})
	require.Equal(t, types.TypeGroup, acl.Grants[1].Grantee.Type)
	must(t, client.PutBucketAcl, &awss3.PutBucketAclInput{Bucket: box,
		AccessControlPolicy: &types.AccessControlPolicy{Owner: acl.Owner, Grants: acl.Grants}})
	require.Equal(t, acl.Grants, must(t, client.GetBucketAcl, &awss3.GetBucketAclInput{Bucket: box}).Grants)

	cors := []types.CORSRule{{ID: new("r"), AllowedOrigins: []string{"*"}, AllowedMethods: []string{"GET", "PUT"},
		AllowedHeaders: []string{"*"}, ExposeHeaders: []string{"ETag"}, MaxAgeSeconds: new(int32(60))}}
	fails(t, "NoSuchCORSConfiguration", client.GetBucketCors, &awss3.GetBucketCorsInput{Bucket: b})
	must(t, client.PutBucketCors, &awss3.PutBucketCorsInput{Bucket: b,
		CORSConfiguration: &types.CORSConfiguration{CORSRules: cors}})
	require.Equal(t, cors, must(t, client.GetBucketCors, &awss3.GetBucketCorsInput{Bucket: b}).CORSRules)

	rules := []types.LifecycleRule{
		{ID: new("days"), Status: "Enabled", Filter: &types.LifecycleRuleFilter{Prefix: new("")},
			Expiration:                     &types.LifecycleExpiration{Days: new(int32(3))},
			AbortIncompleteMultipartUpload: &types.AbortIncompleteMultipartUpload{DaysAfterInitiation: new(int32(1))}},
		{ID: new("date"), Status: "Disabled", Filter: &types.LifecycleRuleFilter{And: &types.LifecycleRuleAndOperator{
			Prefix: new("p"), Tags: tags, ObjectSizeLessThan: new(int64(9))}},
			Expiration: &types.LifecycleExpiration{Date: new(time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC))}}}
	must(t, client.PutBucketLifecycleConfiguration, &awss3.PutBucketLifecycleConfigurationInput{Bucket: b,
		LifecycleConfiguration: &types.BucketLifecycleConfiguration{Rules: rules}})
	require.Equal(t, rules, must(t, client.GetBucketLifecycleConfiguration,
		&awss3.GetBucketLifecycleConfigurationInput{Bucket: b}).Rules)
}
