<?php
// Usage: php keys.php PORT
// Invalidates a part of a cache in the usual way, and prints how many keys it has found and deleted.

$redis = new Redis();
$redis->connect('127.0.0.1', (int) $argv[1]);
$keys = $redis->keys('page:7:*');
echo count($keys), ' ', $redis->del($keys);
