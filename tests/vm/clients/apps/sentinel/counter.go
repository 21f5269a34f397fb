// Counts through Sentinel with go-redis. See failover.py.
package main

import (
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"time"

	"gopkg.in/redis.v5"
)

func main() {
	sentinels := strings.Split(os.Getenv("REDIS_SENTINELS"), ",")
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "coterie", SentinelAddrs: sentinels})
	node := regexp.MustCompile(`\nnode:(\d+)`)
	for range time.Tick(100 * time.Millisecond) {
		count, err := client.Incr("shop:" + os.Args[1]).Result()
		if err != nil {
			log.Print(err)
		} else if found := node.FindStringSubmatch(client.Info("server").Val()); found != nil {
			fmt.Println(count, found[1])
		}
	}
}
