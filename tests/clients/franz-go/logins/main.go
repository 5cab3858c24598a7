// Logins of franz-go: go run ./logins BOOTSTRAP AUTHORITY.pem OWN.pem USER PASSWORD
//
// With each mechanism, it produces a record over TLS and prints the offset or the error.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	bootstrap, authority, own, user, password := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(own, own))}}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(authority)))
	salted := scram.Auth{User: user, Pass: password}
	for _, mechanism := range []sasl.Mechanism{
		plain.Auth{User: user, Pass: password}.AsMechanism(), salted.AsSha256Mechanism(), salted.AsSha512Mechanism(),
	} {
		client := must(kgo.NewClient(kgo.SeedBrokers(bootstrap), kgo.DialTLSConfig(config), kgo.SASL(mechanism), kgo.AllowAutoTopicCreation()))
		if err := client.Ping(context.Background()); err != nil {
			fmt.Println(err)
		} else {
			fmt.Println(must(client.ProduceSync(context.Background(), &kgo.Record{Topic: "franz"}).First()).Offset)
		}
		client.Close()
	}
}
