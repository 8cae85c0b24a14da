package flotilla

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"flotilla/internal/frame"
	"flotilla/internal/pb"
)

const (
	protocol     = 1
	dialTimeout  = 3 * time.Second  // for the connection, TLS and the hello
	loginTimeout = 15 * time.Second // a node under load checks passwords slowly
)

// Servers before release 0.7 ignore fields of today's requests, and so could give wrong results.
var tooOld = regexp.MustCompile(`^flotilla/0\.[1-6]\.`)

// dial opens a connection, greets the node and logs in. clusterID is empty if any cluster will do.
func dial(ctx context.Context, cfg *Config, address string, clusterID []byte) (*conn, *Error) {
	network, target := "tcp", address
	if strings.HasPrefix(address, "unix:") {
		network, target = "unix", strings.TrimPrefix(address, "unix:")
	}
	socket, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, network, target)
	if err != nil {
		return nil, errorf(ErrUnavailable, "could not connect to %s: %v; is the node running there?", address, err)
	}
	c := &conn{address: address, socket: socket, stream: socket}
	greeted := make(chan error, 1)
	go func() { greeted <- c.greet(cfg, network == "tcp", clusterID) }()
	select {
	case err = <-greeted:
	case <-ctx.Done():
		socket.Close()
		<-greeted
		err = ctx.Err()
	}
	if err == nil {
		return c, nil
	}
	socket.Close()
	var refusal *Error
	var alert *net.OpError
	switch {
	case errors.As(err, &refusal):
		return nil, errorf(refusal.Code, "could not connect to %s: %s", address, refusal.Message)
	case errors.As(err, &alert) && alert.Op == "remote error":
		return nil, errorf(ErrPermissionDenied, "%s does not accept our certificate (%v): make one with flotilla cert user", address, alert.Err)
	case errors.As(err, &tls.RecordHeaderError{}):
		return nil, errorf(ErrInvalidArgument, "%s does not use TLS: leave out the certificates", address)
	}
	return nil, errorf(ErrUnavailable, "the handshake with %s has failed: %v; is that the node's HTTP or Redis port?", address, err)
}

func (c *conn) greet(cfg *Config, mayEncrypt bool, clusterID []byte) error {
	c.socket.SetDeadline(time.Now().Add(dialTimeout))
	secure, err := cfg.loadTLS()
	if err != nil {
		return err
	}
	if secure != nil && mayEncrypt {
		c.stream = tls.Client(c.socket, secure)
	}
	c.in = bufio.NewReaderSize(c, readBufferSize)
	hello := &pb.HelloRequest{
		ProtocolMin: protocol, ProtocolMax: protocol, ClusterId: clusterID,
		Identity: []byte("flotilla-go"), Zone: []byte(cfg.Zone), Features: uint64(pb.Feature_FEATURE_POLL_PLACES),
	}
	if err := c.handshake(pb.Method_METHOD_HELLO, hello, &c.hello); err != nil {
		return err
	}
	if c.hello.Protocol != protocol {
		return errorf(ErrUpgradeRequired, "it speaks protocol %d, and this client %d", c.hello.Protocol, protocol)
	}
	if tooOld.Match(c.hello.Identity) {
		return errorf(ErrUpgradeRequired, "it runs %.12s, and this client needs release 0.7 or later: upgrade the cluster", c.hello.Identity)
	}
	if cfg.User != "" {
		c.socket.SetDeadline(time.Now().Add(loginTimeout))
		login := &pb.LoginRequest{User: []byte(cfg.User), Password: []byte(cfg.Password)}
		if err := c.handshake(pb.Method_METHOD_LOGIN, login, &pb.LoginResponse{}); err != nil {
			return err
		}
	}
	return c.socket.SetDeadline(time.Time{})
}

// handshake sends a request and reads its response, before the connection's goroutines run.
func (c *conn) handshake(method pb.Method, request message, into response) error {
	c.lastID++
	out := frame.Frame{Kind: pb.FrameKind_FRAME_KIND_REQUEST, Method: method, ID: c.lastID, Body: marshal(nil, request)}
	if _, err := c.stream.Write(out.Append(nil)); err != nil {
		return err
	}
	in, err := frame.Read(c.in, frame.HandshakeMax)
	switch {
	case err != nil:
		return err
	case in.Kind == pb.FrameKind_FRAME_KIND_ERROR:
		return errorFrame(in.Body)
	case in.Kind != pb.FrameKind_FRAME_KIND_RESPONSE || in.ID != out.ID:
		return fmt.Errorf("it has sent a frame of kind %d with the id %d instead of a response", in.Kind, in.ID)
	}
	if err := unmarshal(in.Body, into); err != nil {
		return err
	}
	if Code(into.GetStatus().Code) != codeOK {
		return statusError(into.GetStatus())
	}
	return nil
}
