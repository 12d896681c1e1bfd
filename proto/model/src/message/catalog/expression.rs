//! The errors of expressions, and their remedies.

messages! {
    // check
    remove_unit() "remove the unit with number(x, UNIT)";
    type_bool() "true or false";
    type_number() "a number";
    type_number_in(unit) "a number in {unit}";
    type_text() "a text";
    compare_number() "compare it with a value: x > 5, x != 0";
    compare_text() "compare it with a text: x == \"on\"";
    unknown_condition(name) "there is no condition {name}";
    correct_name() "correct the name";
    in_condition(name, message) "in condition {name}: {message}";
    correct_tag_path() "correct its path; put spaces around - and / beside a name";
    unknown_expression_tag(tag) "there is no tag {tag}";
    bool_expected(found) "expected true or false, but this is {found}";
    number_expected(found) "expected a number, but this is {found}";
    calculate_with_numbers_only() "calculate with numbers only";
    different_types_compared(left, right) "{left} is compared with {right}";
    compare_values_of_same_type() "compare values of the same type";
    type_has_no_order(left) "{left} has no order";
    compare_for_equality() "compare with == or !=";
    results_have_different_types(first, second) "one result is {first}, and the other is {second}";
    give_both_results_same_type() "give both results the same type";
    function_needs_unitless_number(function, unit) "{function} needs a number without a unit, but this is in {unit}";

    // formula
    result_is_bool() "the result is true or false";
    add_type_bool() "add type = \"bool\"";
    result_is_text() "the result is a text";
    compute_number_or_bool() "compute a number, or true or false";
    result_is_number() "the result is a number";
    remove_type_or_compare() "remove the type, or add a comparison";
    result_needs_unit(result) "the result is in {result}, but the tag has no unit";
    add_unit(result) "add unit = \"{result}\"";
    result_not_convertible(message) "the result cannot be converted to the tag's unit: {message}";
    use_result_unit(result) "use unit = \"{result}\", or remove the unit with number(x, UNIT)";

    // lib
    condition_is_not_bool(found) "the result must be true or false, but it is {found}";

    // node
    usage_abs() "write abs(x)";
    usage_min() "write min(x, y), with two or more arguments";
    usage_max() "write max(x, y), with two or more arguments";
    usage_between() "write between(x, low, high)";
    usage_one_number() "give it one number";
    usage_round() "write round(x) or round(x, decimals)";
    usage_atan2() "write atan2(y, x)";
    usage_integral() "write integral(x) or integral(x, reset_condition)";
    usage_pow() "write pow(x, exponent)";
    usage_if() "write if(condition, x, y)";
    usage_number() "write number(x, UNIT)";

    // parse
    operand_syntax() "write a tag as segment/device/tag, a named condition as `condition NAME`, and a text in quotes; put spaces around - and / beside a name";
    too_many_bytes(count, max) "{count} bytes exceed the limit of {max}";
    split_into_named_conditions() "split it into named conditions";
    text_after_expression() "unexpected text after the end of the expression";
    add_operator() "add `and`, `or`, a comparison or an operator before it";
    no_power_operator() "`^` is not an operator";
    use_pow() "use pow, as in `pow(10, x)`";
    chained_comparison() "comparisons cannot be chained";
    use_between() "write between(x, low, high), or two comparisons with `and`";
    expression_is_incomplete() "the expression is incomplete";
    complete_expression() "complete it, or remove the last operator";
    value_expected(symbol) "expected a value, but found {symbol}";
    put_value_there() "put a tag, a number or a text there";
    unit_has_no_number() "a unit has no number";
    put_unit_after_number() "write it after a number: 3 [unit]";
    put_operand_on_each_side() "put an operand on each side";
    invalid_tag_path(word) "{word} is not the path of a tag";
    condition_name_is_missing() "the condition's name is missing";
    usage_condition() "write `condition NAME`";
    basic_functions() "use abs, min, max, between, good or age";
    level_4_functions() "use abs, min, max, between, good, age, sqrt, exp, ln, log10, pow, round, floor, ceil, sin, cos, tan, asin, acos, atan, atan2, if, number, table, mean, rate, counter_rate, window_min, window_max or integral";
    level_3_functions() "use abs, min, max, between, good, age, sqrt, exp, ln, log10, pow, if, number, table, mean or rate";
    unknown_function(word) "there is no function {word}";
    wrong_argument_count(function, count) "{function} does not take {count} values";
    unit_is_missing() "a unit is missing";
    example_number_call() "write it like number(x, mbar) or number(x, [1/min])";
    points_of_table_must_be_constants() "the points of a table must be constants";
    write_number_there() "write a number there";
    only_in_computed_tag(word) "only a computed tag can use {word}";
    define_computed_tag() "define one, and use that tag here";
    first_argument_must_be_tag(word) "the first argument of {word} must be a tag";
    move_to_computed_tag() "make the calculation a computed tag, and use that tag here";
    example_window(word, tag) "write it like {word}({tag}, 5 min)";
    window_out_of_range() "the window must be a time from 1 s to 24 h";
    function_needs_tag(word) "the argument of {word} must be a tag";
    usage_tag_function(word) "write {word}(segment/device/tag)";
    closing_parenthesis_is_missing() "a closing parenthesis is missing";
    add_closing_parenthesis() "put ) there";
    nested_too_deep(max) "nested more than {max} deep";
    too_many_parts(max) "more than {max} parts";

    // product
    product_with_temperature(unit) "a product or ratio with a temperature in {unit} depends on the zero of that unit";
    use_temperature_difference() "use a difference of two temperature tags, or write number(x, K) * 1 K";
    unit_cannot_be_multiplied(unit) "{unit} is not written like mbar*l/s or J/(kg K), so it cannot be multiplied";

    // quantity
    move_integral_to_own_tag() "give the integral a computed tag of its own, and use that tag here";
    integral_not_whole_expression() "an integral must be the whole expression of a computed tag";

    // resolve
    unknown_label(tag, label) "{tag} has no label {label}";
    write_label_or_code() "write one of its labels, or the code";
    condition_cycle(cycle) "conditions refer to each other in a cycle: {cycle}";
    break_cycle() "break the cycle";
    condition_chain_too_long(max) "more than {max} conditions refer to each other in a row";
    inline_conditions() "replace some references with their expressions";
    declare_condition() "declare it under [conditions] or correct the name";
    too_many_parts_with_conditions(max) "more than {max} parts, including the conditions that it refers to";
    use_fewer_or_smaller_conditions() "use fewer or smaller conditions";

    // site
    too_many_computed_tags(count, max) "{count} computed tags exceed the limit of {max}";
    remove_some_of_them() "remove some of them";
    input_is_write_only(input) "{input} is write-only, so it has no value";
    use_readable_tag() "use a readable tag";
    integral_needs_history() "an integral continues from its own history, so it must be polled and every change must be recorded";
    record_integral() "remove poll = false, record = false and record.deadband from this tag";
    window_needs_polling(tag) "a window needs regular readings, but this tag or {tag} has poll = false";
    poll_both_tags() "poll both tags";
    window_too_short(length, tag, poll) "the window of {length} over {tag} is shorter than two polls of {poll}";
    choose_longer_window() "choose a longer window, or poll this tag and its input more often";
    computed_tag_cycle(cycle) "computed tags depend on each other in a cycle: {cycle}";
    remove_one_of_these_references() "remove one of these references";
    computed_chain_too_long(max) "the tag is part of a cycle, or of a chain of more than {max} computed tags";
    combine_some_of_their_expressions() "combine some of their expressions";
    at_end_of_expression(message) "{message}, at the end";
    at_excerpt(message, excerpt) "{message}, at {excerpt}";

    // table
    table_needs_pairs() "a table needs two or more pairs of numbers";
    usage_table() "write table(x, x1, y1, x2, y2, ...)";
    table_not_monotonic() "the x values of a table must strictly increase or strictly decrease";
    sort_pairs() "sort the pairs, and remove duplicates";
    table_column_units_differ() "a column of the table has two different units";
    use_one_unit_per_column() "use one unit for all x values, and one for all y values";

    // token
    close_quote() "end the text with the quote that it begins with";
    close_bracket() "end the unit with ]";
    unexpected_character(character) "{character} has no meaning here";
    remove_or_quote_character() "remove it, or put a text between quotes and a unit between brackets";
    not_terminated() "it is not terminated";
    number_not_representable(text) "{text} is not a finite number";
    write_finite_number() "write a finite number";

    // unit
    ambiguous_temperature_value(unit, target) "a value in {unit} that may be a temperature or a temperature difference has no single value in {target}";
    use_one_unit_throughout() "use one unit throughout, or write constants without a unit";
    incompatible_units(left, right) "{left} and {right} are incompatible units";
    use_same_dimension() "compare and add only values with the same dimension";
    unsupported_product(left, right) "{left} times {right} is not a supported unit";
    multiply_by_unitless_number() "multiply with a number that has no unit";
    temperature_ratio() "a ratio of temperatures depends on the zero of their unit";
    divide_differences_of_temperatures() "divide differences of temperatures";
    unsupported_quotient(right) "dividing by {right} gives a unit that is not supported";
    divide_by_unitless_number() "divide by a number that has no unit";
    temperature_zeros_differ(left, right) "sums and differences of temperatures in {left} and in {right} are ambiguous, because the units have different zeros";
    write_in_one_unit() "write all of them in one unit";
}
