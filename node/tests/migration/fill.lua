-- Writes ARGV[1] keys of every type. A third of them expire, and some collections outgrow their packed encodings.
for n = 0, ARGV[1] - 1 do
    local key, kind = 'key:' .. n, n % 10
    for i = 1, n % 10000 < 10 and 600 or 4 do
        if kind == 0 then redis.call('HSET', key, 'field' .. i, n * i)
        elseif kind == 1 then redis.call('RPUSH', key, 'item' .. n + i)
        elseif kind == 2 then redis.call('SADD', key, n % 20 == 2 and n * i or 'member' .. i)
        elseif kind == 3 then redis.call('ZADD', key, n / i, 'member' .. i)
        elseif kind == 4 then redis.call('PFADD', key, n + i)
        elseif kind == 7 then
            redis.call('XADD', key, '*', 'field' .. i % 3, i == 2 and string.rep('x', n == 7 and 16378 or 70) or n - i, 'at', '')
            if i == 3 then redis.call('XGROUP', 'CREATE', key, 'group', 0) end
            if i > 3 then redis.call('XREADGROUP', 'GROUP', 'group', 'consumer' .. i % 2, 'COUNT', 2, 'STREAMS', key, '>') end
        elseif i == 1 then redis.call('SET', key, kind == 5 and n or string.rep('\0\255' .. n, kind)) end
    end
    if n % 3 == 0 then redis.call('PEXPIRE', key, 3600000 + n) end
    -- Redis 7.0 lacks the command.
    if n % 70 == 0 then redis.pcall('HPEXPIRE', key, 3000000 + n, 'FIELDS', 2, 'field1', 'field3') end
end
