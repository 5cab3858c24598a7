// Transactions of franz-go: go run . BOOTSTRAP classic|consumer
//
// It commits, aborts and commits a record, copies the committed ones in a transaction of a group, and prints the copies.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func options(more ...kgo.Opt) []kgo.Opt {
	brokers := kgo.SeedBrokers(strings.Split(os.Args[1], ",")...)
	return append(more, brokers, kgo.AllowAutoTopicCreation(), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
}

func main() {
	ctx, name := context.Background(), "franz-"+os.Args[2]
	if os.Args[2] == "consumer" {
		ctx = context.WithValue(ctx, "opt_in_kafka_next_gen_balancer_beta", true)
	}
	producer := must(kgo.NewClient(options(kgo.TransactionalID("franz-producer"))...))
	for _, value := range []string{"first", "aborted", "last"} {
		check(producer.BeginTransaction())
		check(producer.ProduceSync(ctx, &kgo.Record{Topic: name + "-in", Value: []byte(value)}).FirstErr())
		check(producer.EndTransaction(ctx, value != "aborted"))
	}

	session := must(kgo.NewGroupTransactSession(
		options(kgo.TransactionalID("franz-copier"), kgo.WithContext(ctx), kgo.ConsumerGroup(name), kgo.ConsumeTopics(name+"-in"))...))
	defer session.Close()
	for copied := 0; copied < 2; {
		records := session.PollFetches(ctx).Records()
		check(session.Begin())
		for _, record := range records {
			check(session.ProduceSync(ctx, &kgo.Record{Topic: name + "-out", Value: record.Value}).FirstErr())
		}
		if must(session.End(ctx, kgo.TryCommit)) {
			copied += len(records)
		}
	}

	reader := must(kgo.NewClient(options(kgo.ConsumeTopics(name + "-out"))...))
	for read := 0; read < 2; {
		for _, record := range reader.PollFetches(ctx).Records() {
			fmt.Println(string(record.Value))
			read++
		}
	}
}
