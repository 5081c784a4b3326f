package kube

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/resourceversion"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/klog/v2"
)

// After etcd is restored from a backup without bumping its revision, informers resume their watches from resource
// versions that lie in the future. The API server accepts such a watch, and sends no events until etcd reaches that
// version. This file detects such watches and makes their informers list again.

// errRestored ends a watch, so that its informer lists all objects again.
var errRestored = errors.New("the API server's resource versions went backwards, probably because etcd was restored. Listing all " +
	"objects again")

const (
	// versionTimeout limits a request for the current resource version.
	versionTimeout = 10 * time.Second
	// onlyMetadata is the Accept header that requests only the metadata of the listed objects.
	onlyMetadata = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json"
)

// WentBack reports whether now has an older resource version than before, which happens after an etcd restore.
func WentBack(before, now metav1.Object) bool {
	return isBefore(now.GetResourceVersion(), before.GetResourceVersion())
}

func isBefore(version, other string) bool {
	order, err := resourceversion.CompareResourceVersion(version, other)
	return err == nil && order < 0
}

// NoticeRestores returns a transport that aborts a watch if it resumes from a resource version that is newer than the
// API server's current one. The check runs concurrently with the watch, so it does not delay events. It costs one list
// request with limit=1 whenever a watch resumes, which is every 5 to 10 minutes.
func NoticeRestores(next http.RoundTripper) http.RoundTripper {
	return restoreTransport{next: next, backoff: watchRetryBackoff}
}

type restoreTransport struct {
	next    http.RoundTripper
	backoff wait.Backoff
}

func (t restoreTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	query := request.URL.Query()
	from := query.Get("resourceVersion")
	if from == "" || from == "0" {
		return t.next.RoundTrip(request)
	}
	if isWatch(request) && !query.Has("sendInitialEvents") {
		return t.resume(request, from)
	}
	response, err := t.next.RoundTrip(request)
	if err == nil && response.StatusCode == http.StatusGatewayTimeout {
		// The API server returns 504 if the requested resource version is too large. Remove Retry-After, or client-go
		// would repeat the same list ten times before it asks for the current version.
		response.Header.Del("Retry-After")
	}
	return response, err
}

// WrappedRoundTripper implements client-go's RoundTripperWrapper, so that client-go can close idle connections.
func (t restoreTransport) WrappedRoundTripper() http.RoundTripper { return t.next }

// resume starts a watch, and checks in the background that its resource version is not in the future. Closing the
// response body stops both.
func (t restoreTransport) resume(request *http.Request, from string) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(request.Context())
	response, err := t.next.RoundTrip(request.WithContext(ctx))
	if err != nil {
		cancel(nil)
		return nil, err
	}
	body := &checkedBody{ReadCloser: response.Body, ctx: ctx, cancel: cancel}
	response.Body = body
	if response.StatusCode == http.StatusOK {
		body.check.Go(func() {
			if current := t.awaitVersion(ctx, request); isBefore(current, from) {
				cancel(errRestored)
			}
		})
	}
	return response, nil
}

// awaitVersion returns the current version of a watched resource, or "" if the context ends first.
func (t restoreTransport) awaitVersion(ctx context.Context, watching *http.Request) string {
	backoff := t.backoff
	for {
		current, err := t.readVersion(ctx, watching)
		if err == nil {
			return current
		}
		select {
		case <-ctx.Done():
			return ""
		case <-time.After(backoff.Step()):
			klog.FromContext(ctx).V(2).Info("Cannot read the current resource version, will retry", "err", err)
		}
	}
}

// readVersion returns the current resource version of a watched resource, from a consistent list with limit=1. It keeps
// the watch's field selector, because RBAC may allow access to only one object name.
func (t restoreTransport) readVersion(ctx context.Context, watching *http.Request) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	request := watching.Clone(ctx)
	request.URL.RawQuery = url.Values{"limit": {"1"}, "fieldSelector": watching.URL.Query()["fieldSelector"]}.Encode()
	request.Header.Set("Accept", onlyMetadata)
	response, err := t.next.RoundTrip(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("list %s: %s", request.URL.Path, response.Status)
	}
	var listed metav1.PartialObjectMetadataList
	err = json.NewDecoder(response.Body).Decode(&listed)
	return listed.ResourceVersion, err
}

// checkedBody is the response body of a resumed watch. Read returns errRestored if the version check aborted the watch.
type checkedBody struct {
	io.ReadCloser
	ctx    context.Context
	cancel context.CancelCauseFunc
	check  sync.WaitGroup
}

func (b *checkedBody) Read(data []byte) (int, error) {
	n, err := b.ReadCloser.Read(data)
	if err != nil && errors.Is(context.Cause(b.ctx), errRestored) {
		return n, errRestored
	}
	return n, err
}

func (b *checkedBody) Close() error {
	err := b.ReadCloser.Close()
	b.cancel(nil)
	b.check.Wait()
	return err
}
