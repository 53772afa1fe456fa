<?php
// Uses phpredis as an application does. Arguments: the ports of two pools, the second one with a password.
[, $plain, $secret] = $argv;

function same($expected, $found, string $what): void
{
    if ($found !== $expected) {
        fwrite(STDERR, "$what: expected " . json_encode($expected) . ', found ' . json_encode($found) . "\n");
        exit(1);
    }
}

foreach ([[$plain, null], [$secret, 'secret']] as [$port, $password]) {
    $redis = new Redis();
    $redis->connect('127.0.0.1', (int) $port, 5);
    if ($password !== null) {
        same(true, $redis->auth($password), 'auth');
    }

    $names = [];
    for ($number = 0; $number < 200; $number++) {
        $names[] = "php$number";
        same(true, $redis->set("php$number", "value $number"), 'set');
    }
    same(['value 0', 'value 1', false], $redis->mGet(['php0', 'php1', 'missing']), 'mGet');

    // All keys of both servers, then a reply that belongs to its own request.
    $redis->setOption(Redis::OPT_SCAN, Redis::SCAN_RETRY);
    $found = [];
    $cursor = null;
    while (($page = $redis->scan($cursor, 'php*', 30)) !== false) {
        $found = array_merge($found, $page);
    }
    sort($found);
    sort($names);
    same($names, array_values(array_unique($found)), 'scan');
    same('value 7', $redis->get('php7'), 'get after scan');

    $replies = $redis->multi()->set('php0', '1')->incr('php0')->get('php0')->exec();
    same([true, 2, '2'], $replies, 'multi');
    $replies = $redis->pipeline()->incr('php0')->get('php1')->exec();
    same([3, 'value 1'], $replies, 'pipeline');

    same(true, $redis->watch('php0'), 'watch');
    $redis->set('php0', '3');
    same(false, $redis->multi()->set('php0', 'unchecked')->exec(), 'transaction after a change of a watched key');
    same('3', $redis->get('php0'), 'get after watch');

    // A refused database must not receive the commands that follow.
    same(false, $redis->select(1), 'select');
    same(false, $redis->set('php0', 'in another database'), 'set after select');
    same(true, $redis->select(0), 'select back');
    same('3', $redis->get('php0'), 'get after select');
}
echo "all ok\n";
