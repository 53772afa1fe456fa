<?php
// Runs the operations of memcached/libraries.rs. Arguments: `memcache` or `memcached`, and the ports.
error_reporting(E_ERROR);
$client = $argv[1] === 'memcached' ? new Memcached() : new Memcache();
foreach (array_slice($argv, 2) as $port) {
    $client->addServer('127.0.0.1', (int) $port);
}

function write_quietly($client, $keys)
{
    if ($client instanceof Memcache) {
        return 'no such mode';
    }
    $client->setOption(Memcached::OPT_NOREPLY, true);
    $results = [$client->set($keys[0], "of-$keys[0]"), $client->delete($keys[1])];
    $client->setOption(Memcached::OPT_NOREPLY, false);
    return $results;
}

function render_page($client, $keys)
{
    $misses = [];
    foreach ($keys as $key) {
        if ($client->get($key) === false) {
            $misses[] = $key;
            $client->set($key, "of-$key");
        }
    }
    return $misses;
}

// Returns the user of the session, which is $user for a new one.
function visit($port, $user)
{
    ini_set('memcached.sess_binary_protocol', 'Off');
    session_id('one');
    if (!session_start(['save_handler' => 'memcached', 'save_path' => "127.0.0.1:$port"])) {
        return false;
    }
    $_SESSION['user'] ??= $user;
    session_write_close();
    return $_SESSION['user'];
}

while ($line = fgets(STDIN)) {
    $keys = explode(' ', trim($line));
    $result = match (array_shift($keys)) {
        'get' => [$keys[0] => $client->get($keys[0])],
        'get_multi' => $client instanceof Memcache ? $client->get($keys) : $client->getMulti($keys),
        'set' => $client->set($keys[0], "of-$keys[0]"),
        'page' => render_page($client, $keys),
        'update' => $client->set($keys[0], 'new'),
        'quiet' => write_quietly($client, $keys),
        'clear' => $client->flush(),
        'session' => visit($port, $keys[0]),
    };
    echo json_encode($result) . "\n";
}
