package healthcheck

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/fairlead/fairlead/pkg/model"
)

// A gRPC health check is one call of grpc.health.v1.Health/Check (grpc/doc/health-checking.md) over
// HTTP/2 without TLS (PROTOCOL-HTTP2.md). The request and the response have only one field each, so
// this file encodes them without the gRPC module.
const (
	healthMethod = "/grpc.health.v1.Health/Check"
	serving      = 1 // HealthCheckResponse.SERVING

	// frameHeader is the length of a message's header: one byte for the compression flag and four
	// bytes for the length.
	frameHeader = 5
	// maxHealth limits the size of the response message. A valid message has two bytes.
	maxHealth = 1 << 10

	// Tags of the protobuf fields. Both fields have number 1. The wire types are length-delimited
	// (2) and varint (0).
	tagService = 1<<3 | 2
	tagStatus  = 1 << 3
)

// healthStatus names the statuses other than SERVING.
var healthStatus = map[uint64]string{0: "UNKNOWN", 2: "NOT_SERVING", 3: "SERVICE_UNKNOWN"}

// callStatus explains the status codes that a failed health check call returns
// (grpc/doc/statuscodes.md: NOT_FOUND and UNIMPLEMENTED).
var callStatus = map[uint64]string{5: "the backend does not know the service",
	12: "the backend has no health service"}

// checkGRPC calls the health service of a backend.
func checkGRPC(ctx context.Context, target model.Target) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost,
		targetURL(target, healthMethod),
		bytes.NewReader(encodeHealthRequest(target.Check.Service)))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/grpc")
	request.Header.Set("Te", "trailers")
	request.Header.Set("User-Agent", userAgent)

	transport := transportTo(target)
	transport.Protocols = new(http.Protocols)
	transport.Protocols.SetUnencryptedHTTP2(true)
	defer transport.CloseIdleConnections()
	response, err := transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer func() { _ = response.Body.Close() }()

	if response.StatusCode != http.StatusOK {
		return responseError("HTTP " + statusText(response.StatusCode))
	}
	message, err := io.ReadAll(io.LimitReader(response.Body, maxHealth))
	if err != nil {
		return err
	}

	// The gRPC status is normally in the HTTP trailers. If the response has no message, the status is in the headers.
	code := cmp.Or(response.Trailer.Get("Grpc-Status"), response.Header.Get("Grpc-Status"))
	if code != "0" {
		return grpcStatusError(code)
	}
	return parseHealthResponse(message)
}

// grpcStatusError describes the status of a failed call. It omits the message that the backend sent with the status,
// because the text appears in events, which tenants can read.
func grpcStatusError(code string) error {
	number, err := strconv.ParseUint(code, 10, 8)
	if err != nil {
		return responseError("the response has no gRPC status")
	}
	text := fmt.Sprintf("gRPC status %d", number)
	if meaning, ok := callStatus[number]; ok {
		text += ": " + meaning
	}
	return responseError(text)
}

// encodeHealthRequest returns the frame of a HealthCheckRequest.
func encodeHealthRequest(service string) []byte {
	var message []byte
	if service != "" {
		message = append(binary.AppendUvarint([]byte{tagService}, uint64(len(service))), service...)
	}
	frame := make([]byte, frameHeader, frameHeader+len(message))
	binary.BigEndian.PutUint32(frame[1:], uint32(len(message)))
	return append(frame, message...)
}

// parseHealthResponse returns an error if the frame is not a HealthCheckResponse with status SERVING.
// Protobuf omits the status if it is 0.
func parseHealthResponse(frame []byte) error {
	if len(frame) < frameHeader || frame[0] != 0 ||
		int(binary.BigEndian.Uint32(frame[1:])) != len(frame)-frameHeader {
		return responseError("the response is not a HealthCheckResponse")
	}
	var status uint64
	if message := frame[frameHeader:]; len(message) > 0 {
		var n int
		status, n = binary.Uvarint(message[1:])
		if message[0] != tagStatus || n <= 0 {
			return responseError("the response is not a HealthCheckResponse")
		}
	}
	if status != serving {
		return responseError("status " + cmp.Or(healthStatus[status], fmt.Sprint(status)))
	}
	return nil
}
