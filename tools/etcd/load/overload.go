package main

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"flag"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"
)

const (
	frameBytes = 16 << 10
	writeBytes = 64 << 10
)

var guarded = flag.Bool("guarded", false, "overload: send the requests of the guarded workload")

// guard wraps a put in a transaction that compares all keys: cheap to send, and costly to apply.
func guard(put *pb.PutRequest) *pb.TxnRequest {
	exist := &pb.Compare{Key: []byte(key(0)), RangeEnd: []byte(key(*items)), Result: pb.Compare_GREATER, TargetUnion: &pb.Compare_Version{}}
	return &pb.TxnRequest{Compare: []*pb.Compare{exist}, Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestPut{RequestPut: put}}}}
}

// guardedPut needs the keys of fill.
func guardedPut(p pool) result {
	value := randomValues()
	return measureWrites(p, func(caller int) {
		put := &pb.PutRequest{Key: []byte(key(rand.IntN(*items))), Value: []byte(value())}
		must(pb.NewKVClient(p.of(caller).ActiveConnection()).Txn(ctx, guard(put)))
	})
}

// overload sends puts at a fixed rate, whether or not earlier ones have finished. etcd's client costs more per request
// than a server, so it cannot overload one on the same cores: this writes prepared HTTP/2 frames, and only TCP slows it.
// Operations counts the puts that took effect, and Failed the others that were sent.
func overload(p pool) result {
	addresses, value, before := strings.Split(*endpoints, ","), randomValues(), revision(p[0])
	messages := make([][]byte, *items)
	for i := range messages {
		put := &pb.PutRequest{Key: []byte(key(i)), Value: []byte(value())}
		request := must(proto.Marshal(put))
		if *guarded {
			request = must(proto.Marshal(guard(put)))
		}
		messages[i] = append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
	}
	var sent atomic.Int64
	start := time.Now()
	inParallel(*clients, func(caller int) {
		due := func() int64 { return int64(time.Since(start).Seconds()**rate) - sent.Load() }
		for time.Since(start).Seconds() < *seconds {
			c := dialPuts(addresses[caller%len(addresses)], start.Add(time.Duration(*seconds*float64(time.Second))))
			for c.out.Flush() == nil && time.Since(start).Seconds() < *seconds {
				if due() <= 0 {
					time.Sleep(10 * time.Millisecond)
				}
				for size := 0; size < writeBytes && due() > 0; sent.Add(1) {
					size += c.put(messages[rand.IntN(*items)])
				}
			}
			c.socket.Close()
		}
	})
	r := result{ElapsedMs: ms(time.Since(start))}
	r.Operations = int(must(p[0].Get(ctx, "/", clientv3.WithSerializable())).Header.Revision - before)
	r.Failed = sent.Load() - int64(r.Operations)
	return r
}

// putConnection discards what the server sends, and relies on it to grant HTTP/2 windows as it reads.
// A write error is reported by the next out.Flush.
type putConnection struct {
	socket  net.Conn
	out     *bufio.Writer
	frames  *http2.Framer
	headers bytes.Buffer
	encoder *hpack.Encoder
	stream  uint32
}

func dialPuts(address string, deadline time.Time) *putConnection {
	c := &putConnection{socket: must(net.Dial("tcp", address)), stream: 1}
	c.socket.SetDeadline(deadline)
	go io.Copy(io.Discard, c.socket)
	c.out = bufio.NewWriterSize(c.socket, 2*writeBytes)
	c.frames = http2.NewFramer(c.out, nil)
	c.out.WriteString(http2.ClientPreface)
	c.frames.WriteSettings()
	c.frames.WriteWindowUpdate(0, 1<<30)
	c.encoder = hpack.NewEncoder(&c.headers)
	return c
}

func (c *putConnection) put(message []byte) int {
	// From the second request on, the header block only refers to the HPACK table and stays the same.
	if c.stream <= 3 {
		path := "/etcdserverpb.KV/Put"
		if *guarded {
			path = "/etcdserverpb.KV/Txn"
		}
		c.headers.Reset()
		for _, field := range [][2]string{
			{":method", "POST"}, {":scheme", "http"}, {":path", path}, {":authority", "localhost"},
			{"content-type", "application/grpc"}, {"te", "trailers"},
		} {
			c.encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
		}
	}
	c.frames.WriteHeaders(http2.HeadersFrameParam{StreamID: c.stream, BlockFragment: c.headers.Bytes(), EndHeaders: true})
	for at := 0; at < len(message); at += frameBytes {
		end := min(at+frameBytes, len(message))
		c.frames.WriteData(c.stream, end == len(message), message[at:end])
	}
	c.stream += 2
	return len(message)
}
