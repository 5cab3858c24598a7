-- The arguments of redis.register_function, which a library may give in two forms:
--
--     redis.register_function('name', callback)
--     redis.register_function{function_name = 'name', callback = callback, flags = {'no-writes'}, description = 'text'}
--
-- This chunk returns a function that checks the types of the arguments, and returns the name, the callback, the description
-- and the flags.  functions.py checks their values.

local refuse = ...

local function text(value, complaint)
    if type(value) ~= 'string' and type(value) ~= 'number' then refuse(complaint) end
    return tostring(value)
end

local function named(arguments)
    local name, callback, description
    local flags = {}
    for key, value in next, arguments do
        local argument = text(key, 'named argument key given to redis.register_function is not a string'):lower()
        if argument == 'function_name' then
            name = text(value, 'function_name argument given to redis.register_function must be a string')
        elseif argument == 'description' then
            description = text(value, 'description argument given to redis.register_function must be a string')
        elseif argument == 'callback' then
            if type(value) ~= 'function' then
                refuse('callback argument given to redis.register_function must be a function')
            end
            callback = value
        elseif argument == 'flags' then
            if type(value) ~= 'table' then
                refuse('flags argument to redis.register_function must be a table representing function flags')
            end
            for index, flag in ipairs(value) do flags[index] = text(flag, 'unknown flag given'):lower() end
        else
            refuse('unknown argument given to redis.register_function')
        end
    end
    if not name then refuse('redis.register_function must get a function name argument') end
    if not callback then refuse('redis.register_function must get a callback argument') end
    return name, callback, description, flags
end

return function(...)
    local count, first, callback = select('#', ...), ...
    if count == 2 then
        local name = text(first, 'first argument to redis.register_function must be a string')
        if type(callback) ~= 'function' then refuse('second argument to redis.register_function must be a function') end
        return name, callback, nil, {}
    end
    if count ~= 1 then refuse('wrong number of arguments to redis.register_function') end
    if type(first) ~= 'table' then
        refuse('calling redis.register_function with a single argument is only applicable to Lua table ' ..
               '(representing named arguments).')
    end
    return named(first)
end
