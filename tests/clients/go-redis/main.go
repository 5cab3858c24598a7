// go-redis as the client of tests/miniredis/cluster/counting.py.  Usage: counter PORT KEY...
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{"127.0.0.1:" + os.Args[1]}})
	lines := make(chan bool, 2)
	go func() {
		for input := bufio.NewScanner(os.Stdin); input.Scan(); {
			lines <- true
		}
	}()
	for rounds, errors := 1, 0; ; rounds++ {
		for _, key := range os.Args[2:] {
			for client.Incr(context.Background(), key).Err() != nil {
				errors++
				time.Sleep(100 * time.Millisecond)
			}
		}
		if len(lines) > 0 {
			<-lines
			fmt.Println(rounds, errors)
			<-lines
		}
	}
}
