// Counts through Sentinel with go-redis. See failover.py.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Adds what a locked cluster needs, for the sentinels and for the primary.
func addCredentials(options *redis.FailoverOptions, authorityFile string) {
	authority, err := os.ReadFile(authorityFile)
	if err != nil {
		log.Fatal(err)
	}
	options.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool()}
	options.TLSConfig.RootCAs.AppendCertsFromPEM(authority)
	options.Username, options.Password = os.Getenv("COTERIE_USER"), os.Getenv("COTERIE_TOKEN")
	options.SentinelUsername, options.SentinelPassword = options.Username, options.Password
}

func main() {
	sentinels := strings.Split(os.Getenv("REDIS_SENTINELS"), ",")
	options := redis.FailoverOptions{MasterName: "coterie", SentinelAddrs: sentinels}
	if authorityFile := os.Getenv("COTERIE_CA"); authorityFile != "" {
		addCredentials(&options, authorityFile)
	}
	client, ctx := redis.NewFailoverClient(&options), context.Background()
	node := regexp.MustCompile(`\nnode:(\d+)`)
	for range time.Tick(100 * time.Millisecond) {
		count, err := client.Incr(ctx, "shop:"+os.Args[1]).Result()
		if err != nil {
			log.Print(err)
		} else if found := node.FindStringSubmatch(client.Info(ctx, "server").Val()); found != nil {
			fmt.Println(count, found[1])
		}
	}
}
