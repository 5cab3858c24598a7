// A suite for `mini run redis kafka rabbit -- go test ./...`.  It needs only the standard library.
package brokers

import (
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"testing"
)

// expect sends a request, and checks the bytes of the reply that follow the first `skipped` ones.
func expect(t *testing.T, address, request string, skipped int, wanted string) {
	connection, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer connection.Close()
	io.WriteString(connection, request)
	reply := make([]byte, skipped+len(wanted))
	if _, err := io.ReadFull(connection, reply); err != nil || string(reply[skipped:]) != wanted {
		t.Fatalf("got %q, %v", reply, err)
	}
}

func addressIn(t *testing.T, variable string) string {
	parsed, err := url.Parse(os.Getenv(variable))
	if err != nil {
		t.Fatal(err)
	}
	return parsed.Host
}

func TestRedisKeepsAValue(t *testing.T) {
	expect(t, addressIn(t, "REDIS_URL"), "SET a b\r\nGET a\r\n", 0, "+OK\r\n$1\r\nb\r\n")
}

func TestEachBrokerAnswersApiVersions(t *testing.T) {
	for broker := range strings.SplitSeq(os.Getenv("KAFKA_BOOTSTRAP_SERVERS"), ",") {
		expect(t, broker, "\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x07\xff\xff", 4, "\x00\x00\x00\x07\x00\x00")
	}
}

func TestRabbitSendsConnectionStart(t *testing.T) {
	expect(t, addressIn(t, "AMQP_URL"), "AMQP\x00\x00\x09\x01", 7, "\x00\x0a\x00\x0a")
}
