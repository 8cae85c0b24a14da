return function(_, ...) return ... end
